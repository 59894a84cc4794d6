/** Lets `xylem join` run again after its token is spent: at each start of a container, or as root to finish a setup. */
import { hash } from 'node:crypto';
import { existsSync, realpathSync, renameSync, rmSync, unlinkSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { isFleetSecret, renewIdentity } from '@xylem/api';
import { agentConfigFile } from '@xylem/client/host/installations';
import { readServiceSetting } from '@xylem/client/admin/admin-route';
import { variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Note } from '@xylem/client/terminal/terminal';
import { parseAddress } from '@xylem/net';
import {
  computeRootPin,
  deleteInactiveKeys,
  hasIdentity,
  installIdentity,
  pemToDer,
  readIdentityDirectory,
  readIdentityMetadata,
  writeKeyFile,
} from '@xylem/pki';
import type { EnrolmentAddress, FullJoinToken, JoinToken, StoredIdentity } from '@xylem/pki';
import { readForeignFile } from '@xylem/platform';
import { ROOT_PORT } from '@xylem/client/terminal/normalize-input';
import { awaitReady } from '../../shared/host/readiness.ts';

/** Holds a digest of the token with which `--if-needed` has joined. */
const SPENT_TOKEN_FILE = 'join-token-spent';
/** Marks a join that skipped some setup, and that root may therefore repeat. */
const NEEDS_ROOT_FILE = 'join-needs-root';

/** Takes the place of a token if the agent keeps the identity that it has. */
export interface KeptIdentity extends Pick<FullJoinToken, 'address' | 'domain'> {
  readonly role: 'agent';
  readonly isKept: true;
}

export function findKeptIdentity(directory: string): KeptIdentity | undefined {
  const facts = readIdentityMetadata(directory);
  if (facts?.identity.startsWith('leaf/') !== true) return undefined;
  const address = parseAddress(readServiceSetting(agentConfigFile(directory), ['root']) ?? '', ROOT_PORT);
  return address && { role: 'agent', isKept: true, address, domain: facts.domain };
}

function digestOf({ secret }: JoinToken): string {
  // The prefix keeps the digest apart from the hash under which the registry stores the token.
  return hash('sha256', `spent ${secret.reveal()}`);
}

export function isSpentHere(directory: string, token: JoinToken): boolean {
  return readForeignFile(join(directory, SPENT_TOKEN_FILE)) === digestOf(token);
}

/** A fleet token is never marked, because a join with one already decides whether to keep the identity. */
export function markSpent(directory: string, token: JoinToken): void {
  if (!isFleetSecret(token.secret.reveal())) writeKeyFile(join(directory, SPENT_TOKEN_FILE), digestOf(token));
}

export function setNeedsRoot(directory: string, needsRoot: boolean): void {
  if (needsRoot) writeKeyFile(join(directory, NEEDS_ROOT_FILE), '');
  else rmSync(join(directory, NEEDS_ROOT_FILE), { force: true });
}

interface RepeatedJoin {
  readonly directory: string;
  readonly addresses: readonly EnrolmentAddress[];
  readonly token: JoinToken;
  readonly name: string;
}

/**
 * Continues a join that lacked root, in `directory` or in the default directory of the user who ran sudo. Resolves with
 * undefined if there is no such join of this name and deployment. The renewal proves that the identity is still valid.
 */
export async function continueAsRoot(request: RepeatedJoin, note: Note): Promise<StoredIdentity | undefined> {
  const { directory, addresses } = request;
  if (process.getuid?.() !== 0) return undefined;
  const isInPlace = hasIdentity(directory);
  const earlier = isInPlace
    ? findJoinWithoutRoot(directory, request)
    : asSudoUser(() => findJoinWithoutRoot(join(userInfo().homedir, '.local/state/xylem/leaf-agent'), request));
  if (earlier === undefined) return undefined;
  const { source, identity, ops } = earlier;
  if (ops !== undefined && (await awaitReady(ops, 0)) === undefined)
    throw new CommandError(STATUS.failed, `the agent in ${source} is still running; stop it, and repeat this command`);
  if (!isInPlace) {
    installIdentity(directory, identity);
    setNeedsRoot(directory, true);
    asSudoUser(() => retire(source));
    note(`moved the agent from ${source} to ${directory}\n`);
  }
  return renewIdentity(directory, addresses);
}

function findJoinWithoutRoot(
  source: string,
  { token, name }: RepeatedJoin,
): { readonly source: string; readonly identity: StoredIdentity; readonly ops: string | undefined } | undefined {
  if (!existsSync(join(source, NEEDS_ROOT_FILE)) || !hasIdentity(source)) return undefined;
  const identity = readIdentityDirectory(source);
  const isSameDeployment = pemToDer(identity.material.ca).every((der) => token.pins.includes(computeRootPin(der)));
  if (!isSameDeployment || !identity.facts.identity.endsWith(`/agent/${name}`)) return undefined;
  return { source, identity, ops: readServiceSetting(agentConfigFile(source), ['ops', 'listen']) };
}

/** Keeps a second agent from starting with the same key. The configuration stays, under another name. */
function retire(source: string): void {
  deleteInactiveKeys(source);
  rmSync(realpathSync(join(source, 'current', 'key.pem')));
  for (const name of ['current', NEEDS_ROOT_FILE]) unlinkSync(join(source, name));
  const file = agentConfigFile(source);
  if (existsSync(file)) renameSync(file, `${file}.moved`);
}

/** Drops root's privileges during `work`, so that the user's links cannot lead to files that only root may touch. */
function asSudoUser<T>(work: () => T): T | undefined {
  const uid = Number(variable('SUDO_UID'));
  if (!(uid > 0)) return undefined;
  process.setegid?.(Number(variable('SUDO_GID') ?? uid));
  process.seteuid?.(uid);
  try {
    return work();
  } finally {
    process.seteuid?.(0);
    process.setegid?.(0);
  }
}
