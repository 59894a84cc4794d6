/** Finds a local agent's site and prints its state, for the subcommands of `xylem site`. */
import type { AgentConfig } from '@xylem/agent/config';
import { readLock } from '@xylem/agent/owner/lock';
import { logOfflineChange } from '@xylem/agent/owner/log';
import { findSwitchFile, isOpen } from '@xylem/agent/owner/switch';
import { listUnsavedWarnings, narrowLock } from '@xylem/agent/owner/unsaved';
import { errorMessage, escapeUnprintable, foldCase, isName, parseDuration } from '@xylem/base';
import { LOGIN_NAMESPACE, RELEASE_NAMESPACE, formatSshFingerprint, isSignerUsable } from '@xylem/pki/signers';
import type { SignerList } from '@xylem/pki/signers';
import { isVolatile } from '@xylem/platform';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { findAgentDirectory, readAgentConfig } from '@xylem/client/host/installations';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { writeAgentFile } from '../../shared/host/site-files.ts';
import { summarizeSiteKey } from './site-key.ts';
import { formatTable } from '../../shared/output/table.ts';
import { confirmState, describeSwitch, describeLock } from '../../shared/host/site-state.ts';

export interface SiteFlags extends JsonFlag {
  readonly dir?: string;
}

const USES = { logins: LOGIN_NAMESPACE, releases: RELEASE_NAMESPACE } as const;
const MAX_DURATION_MS = 3_650 * 86_400_000;

export async function findSite({
  dir,
}: SiteFlags): Promise<{ readonly directory: string; readonly config: AgentConfig }> {
  const directory = findAgentDirectory(dir);
  return { directory, config: await readAgentConfig(directory) };
}

export function readDuration(flag: string, text: string): number {
  const ms = parseDuration(text) ?? 0;
  if (ms > 0 && ms <= MAX_DURATION_MS) return ms;
  throw new CommandError(
    STATUS.usage,
    `invalid ${flag} ${JSON.stringify(text)}; write a duration such as 30m, 2h or 7d`,
  );
}

/**
 * Returns a node name without its site suffix. Throws a CommandError if the node is unknown and cannot be a discovered
 * node.
 */
export function readNodeName(text: string, config: AgentConfig, isAlsoKnown?: (name: string) => boolean): string {
  const { leaf, nodes, discover } = config;
  const name = foldCase(text).replace(new RegExp(`\\.${leaf}$`), '');
  const known = nodes.map((node) => node.name);
  const mayBeDiscovered = isName(name) && (discover.docker.enabled || discover.kubernetes.enabled);
  if (known.includes(name) || mayBeDiscovered || isAlsoKnown?.(name) === true) return name;
  const suggestion = formatSuggestion(name, known, 'xylem nodes ls');
  throw new CommandError(STATUS.noHost, `no such node: ${JSON.stringify(name)}${suggestion}`);
}

export function formatSigners(list: SignerList): string {
  const rows = list.signers.map((signer) => {
    const uses = Object.entries(USES).filter(([, namespace]) => isSignerUsable(list, signer, namespace, Date.now()));
    const key = `${signer.isAuthority ? 'certificates of ' : ''}${formatSshFingerprint(signer.key)}`;
    return [signer.principals, key, uses.map(([use]) => use).join(', ') || 'nothing at present'];
  });
  const revoked = list.revoked.map((key) => ['*', formatSshFingerprint(key), 'nothing: revoked']);
  return formatTable([['USERS', 'KEY', 'MAY SIGN'], ...rows, ...revoked]).replaceAll(/^(?=.)/gm, '  ');
}

/** Prints the site's state. For `xylem site status`, where `isChange` is false, also lists the keys. */
export async function printState(flags: SiteFlags, terminal: Terminal, { isChange = true } = {}): Promise<void> {
  const { directory, config } = await findSite(flags);
  const state = await confirmState(config);
  const { open, lock = null, problems, isRunning } = state;
  const text = [`site ${config.leaf} is ${describeSwitch(state)}`, describeLock(state)].map(escapeUnprintable);
  const volatile = [directory, findSwitchFile(config), lock?.signersFile ?? []].flat().find((path) => isVolatile(path));
  const durable = volatile === undefined && listUnsavedWarnings(state.unsaved).length === 0;
  const key = summarizeSiteKey(config) ?? null;
  const json = { site: config.leaf, closed: !isOpen(state), open, lock, problems, running: isRunning, durable, key };
  terminal.out(flags.json === true ? formatJsonOutput(json) : `${text.join('\n')}\n`);
  if (!isChange && lock !== null && flags.json !== true)
    terminal.out(formatSigners(narrowLock(readLock(lock, config.identity.dir), state.unsaved)));
  if (!isChange && key !== null && flags.json !== true)
    terminal.out(
      `the site's key is ${key.fingerprint}; users pin it with xylem site pin and this line:\n  ${key.lines.join('\n  ')}\n`,
    );
  if (!isChange && key === null && lock !== null && problems.length === 0)
    terminal.note('the site has no key with which to prove itself to users; to create one, run: xylem site lock\n');
  if (!isRunning)
    terminal.note(`no agent listens at ${config.ops.listen}; these settings apply when the agent starts\n`);
  for (const problem of problems) terminal.note(`xylem: ${escapeUnprintable(problem)}\n`);
  if (volatile !== undefined)
    terminal.note(
      `xylem: ${escapeUnprintable(volatile)} will not persist: it is kept in memory, so a reboot undoes changes to the switch, the lock and its signers; turn off the overlay file system or move that path to a disk, and then repeat the changes\n`,
    );
  if (isRunning || !isChange) return;
  try {
    logOfflineChange(config.identity.dir, state, writeAgentFile);
  } catch (error) {
    terminal.note(`xylem: the site's log will not show this change until the agent starts: ${errorMessage(error)}\n`);
  }
}
