/** `--save` and `--remove` of `xylem forward` and `xylem proxy`. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { listProfiles, missingProfileError, profileExists, selectProfile } from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { listenForForward } from '@xylem/client/local/forward';
import { listenOnLoopback } from '@xylem/client/local/local-port';
import { LocalUsers } from '@xylem/client/local/local-users';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readTarget } from '@xylem/client/terminal/parse-target';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { connectionFlags } from '@xylem/client/options/common';
import { queryBackground } from './lifecycle.ts';
import { PROXY_TARGET, formatSavedAddress, readSavedListeners, writeSavedListeners } from './saved-file.ts';
import type { SavedListener } from './saved-file.ts';

export interface SavingFlags {
  readonly save?: boolean;
  readonly remove?: boolean;
}

/** Returns the profile that a command selects. Throws a CommandError if there is none. */
export function requireProfile(command: Command): Profile {
  const profile = selectProfile(connectionFlags(command));
  if (profile !== undefined && profileExists(profile)) return profile;
  if (profile !== undefined) throw missingProfileError(profile);
  const remedy = 'select one with --profile instead of --identity-dir or --config';
  throw new CommandError(STATUS.usage, `the background client serves only profiles; ${remedy}`);
}

/** Saves all of the listeners or none. Port 0 is replaced by a free port, and that port is saved. */
export async function saveListeners(
  command: Command,
  wanted: readonly SavedListener[],
  terminal: Terminal,
): Promise<void> {
  const profile = requireProfile(command);
  let saved = readSavedListeners(profile);
  const others = listProfiles().filter(({ name }) => name !== profile.name);
  const added: SavedListener[] = [];
  for (const each of wanted) {
    const same = saved.find(
      ({ target, local }) => target === each.target && (each.local === 0 || each.local === local),
    );
    if (same === undefined) {
      assertUnused(each, profile, saved);
      for (const other of others) assertUnused(each, other, readSavedListeners(other));
    }
    const listener = { ...each, local: same?.local ?? (await probeAddress(each)) };
    const isReplaced = (old: SavedListener): boolean =>
      old === same || (old.target === PROXY_TARGET && each.target === PROXY_TARGET);
    saved = [...saved.filter((old) => !isReplaced(old)), listener];
    added.push(listener);
  }
  writeSavedListeners(profile, saved);
  const { state } = await queryBackground();
  print(command, added, 'is at', terminal);
  terminal.note(
    `saved in profile ${profile.name}${state === 'running' ? '' : '; to start listening, run: xylem up'}\n`,
  );
}

function assertUnused(listener: SavedListener, { name }: Profile, saved: readonly SavedListener[]): void {
  const address = formatSavedAddress(listener);
  const { target } = saved.find((each) => formatSavedAddress(each) === address) ?? {};
  if (target === undefined) return;
  const removal = target === PROXY_TARGET ? 'proxy --remove' : `forward --remove ${listener.local}`;
  const remedy = `choose another address, or run: xylem ${removal} --profile ${name}`;
  throw new CommandError(STATUS.usage, `${address} is already saved for ${target} in profile ${name}; ${remedy}`);
}

/** Listens briefly, to detect an address that is in use before saving it. Returns the bound port or the path. */
async function probeAddress({ local, target }: SavedListener): Promise<number | string> {
  const [users, ignore] = [new LocalUsers('any'), (): void => undefined];
  const listener = await (target === PROXY_TARGET
    ? listenOnLoopback(Number(local), users, ignore, ignore)
    : listenForForward({ local, target: readTarget(target) }, users, ignore, ignore));
  listener.close();
  return listener.port ?? local;
}

/** Removes the listeners with these local ports, paths, targets or nodes. Their open connections stay open. */
export async function removeListeners(command: Command, names: readonly string[], terminal: Terminal): Promise<void> {
  const profile = requireProfile(command);
  const saved = readSavedListeners(profile);
  const unknown = names.find((name) => !saved.some((each) => isNamed(each, name)));
  if (unknown !== undefined) {
    const list = saved.map(({ local, target }) => `${local}:${target}`).join(', ') || 'nothing';
    throw new CommandError(
      STATUS.failed,
      `${JSON.stringify(unknown)} is not saved in profile ${profile.name}, which has ${list}`,
    );
  }
  const removed = saved.filter((each) => names.some((name) => isNamed(each, name)));
  writeSavedListeners(
    profile,
    saved.filter((each) => !removed.includes(each)),
  );
  await queryBackground();
  print(command, removed, 'is no longer at', terminal);
}

function isNamed(listener: SavedListener, name: string): boolean {
  const { local, target } = listener;
  const names = [String(local), formatSavedAddress(listener), target, target.split(':')[0], `${local}:${target}`];
  return names.includes(name) || names.includes(resolve(name));
}

function print(command: Command, listeners: readonly SavedListener[], verb: string, terminal: Terminal): void {
  for (const { local, target } of listeners) {
    const address = formatSavedAddress({ local, target });
    const json = JSON.stringify({ target, address, port: typeof local === 'number' ? local : undefined });
    terminal.out(command.opts<JsonFlag>().json === true ? `${json}\n` : `${target} ${verb} ${address}\n`);
  }
}
