/** Lets `xylem join` resume after being killed, and restore the previous agent after a failure. */
import { hash, randomUUID } from 'node:crypto';
import { existsSync, lstatSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { EnrolmentError, joinByToken } from '@xylem/api';
import { ROOT_ADDRESSES_FILE } from '@xylem/net';
import {
  Secret,
  UNFINISHED_JOIN_FILE,
  beginRenewal,
  deleteInactiveKeys,
  findIdentity,
  installIdentity,
  listRootNames,
  prepareIdentityDirectory,
  readIdentityDirectory,
  writeKeyFile,
} from '@xylem/pki';
import type { StoredIdentity } from '@xylem/pki';
import { readForeignFile, replaceFile, syncDirectory } from '@xylem/platform';
import { agentConfigFile } from '@xylem/client/host/installations';
import { editConfig, readConfigText, withDirectoryOwnership } from '@xylem/client/host/service-directory';
import { awaitReady } from '../../shared/host/readiness.ts';

/** Holds a digest of the token, name and key of a join that may have reached the registry. */
const REQUESTED_JOIN_FILE = 'join-requested';

type JoinOptions = Parameters<typeof joinByToken>[0];

export interface JoinResult extends StoredIdentity {
  readonly registryPort?: number | undefined;
  /** The agent's site before this join, if that was another site of the same deployment. */
  readonly formerLeaf?: string | undefined;
}

function leafOf({ facts }: StoredIdentity): string {
  return facts.identity.split('/')[1] ?? '';
}

/**
 * Reads the record of an unfinished join. Symlinks are ignored, because the agent could use one to make root copy any
 * file.
 */
function readUnfinished(directory: string, name = UNFINISHED_JOIN_FILE): string | undefined {
  const file = join(directory, name);
  return lstatSync(file, { throwIfNoEntry: false })?.isFile() === true ? readForeignFile(file) : undefined;
}

function sharesRoot(roots: readonly string[], { material }: StoredIdentity): boolean {
  return listRootNames(material.ca).some((root) => roots.includes(root));
}

function digestJoin({ token, as }: JoinOptions, pem: string): string {
  return hash('sha256', [token.secret.reveal(), as.name, pem.trim()].join());
}

/**
 * Joins in a directory whose agent may be running. If a join is interrupted, that agent may renew its old identity with
 * the pending key, and the registry repeats a join only for the key that spent the token.
 */
async function joinBesideAgent(options: JoinOptions): Promise<JoinResult> {
  const { directory } = options;
  const { stored, key } = await beginRenewal(directory);
  const isKeyTaken = readUnfinished(directory, REQUESTED_JOIN_FILE) === digestJoin(options, stored.material.key);
  if (!isKeyTaken) writeKeyFile(join(directory, REQUESTED_JOIN_FILE), digestJoin(options, key.reveal()));
  return joinByToken({ ...options, key }).catch((error: unknown) => {
    if (!isKeyTaken || !(error instanceof EnrolmentError) || error.code !== 'token-refused') throw error;
    return joinByToken({ ...options, key: new Secret(stored.material.key) });
  });
}

/** Spends an agent's single-use token, unless a join that did not reach `finishJoin` has already done so. */
export async function joinOrResume(options: JoinOptions): Promise<JoinResult> {
  const { directory } = options;
  prepareIdentityDirectory(directory);
  const file = join(directory, UNFINISHED_JOIN_FILE);
  // A machine whose identity is damaged can still join again.
  const current = findIdentity(directory);
  const origin = current === undefined ? [] : [leafOf(current), ...listRootNames(current.material.ca)];
  const [digest, leaf, ...roots] = readUnfinished(directory)?.split('\n') ?? ['', ...origin];
  // An earlier release recorded the key, which is ambiguous: the running agent may renew its old identity with it.
  const isRecorded = ({ material }: StoredIdentity): boolean =>
    [material.cert, material.key].some((pem) => digestJoin(options, pem) === digest);
  const onIssued = (certificate: string): void =>
    writeKeyFile(file, [digestJoin(options, certificate), leaf, ...roots].join('\n'));
  const spendToken = current === undefined ? joinByToken : joinBesideAgent;
  const joined = current !== undefined && isRecorded(current) ? current : await spendToken({ ...options, onIssued });
  const isSameDeployment = sharesRoot(roots, joined);
  // Delete the previous deployment's addresses, which the agent would otherwise dial and report to the new deployment.
  if (!isSameDeployment) rmSync(join(directory, ROOT_ADDRESSES_FILE), { force: true });
  return { ...joined, formerLeaf: leaf !== leafOf(joined) && isSameDeployment ? leaf : undefined };
}

export function finishJoin(directory: string): void {
  for (const name of [REQUESTED_JOIN_FILE, UNFINISHED_JOIN_FILE]) rmSync(join(directory, name), { force: true });
}

/**
 * Returns a function that restores the current identity. A join keeps the previous version of the identity on disk. On
 * Unix, the function only repoints the `current` symlink to that version, because root must not copy key files that the
 * agent may have replaced with links.
 */
function saveIdentity(directory: string, identity: StoredIdentity): (() => void) | undefined {
  if (process.platform === 'win32') return () => installIdentity(directory, identity);
  const link = join(directory, 'current');
  if (!lstatSync(link).isSymbolicLink()) return undefined;
  const [version, temporary] = [readlinkSync(link), `${link}.${randomUUID()}.tmp`];
  return () => {
    if (!existsSync(join(directory, version)))
      throw new Error('the join failed, and the previous key is gone; join again');
    symlinkSync(version, temporary);
    replaceFile(temporary, link);
    syncDirectory(directory);
    // Delete the identity that the failed join stored. Otherwise the next join would keep that version and delete the
    // restored one.
    deleteInactiveKeys(directory);
  };
}

/**
 * Saves the state of the agent in `directory`, if the agent is ready at `ops`. The returned function restores the files
 * and resolves with the agent's site, or with undefined if the directory has since joined another deployment.
 */
export async function saveRunningAgent(
  directory: string,
  ops: string | undefined,
): Promise<(() => Promise<string | undefined>) | undefined> {
  const earlier = findIdentity(directory);
  if (ops === undefined || earlier === undefined || (await awaitReady(ops, 0)) !== undefined) return undefined;
  // After an interrupted rename, the files no longer match the running agent, so there is nothing to restore.
  const [, leaf = leafOf(earlier)] = readUnfinished(directory)?.split('\n') ?? [];
  if (leaf !== leafOf(earlier)) return undefined;
  const file = agentConfigFile(directory);
  const text = readConfigText(file);
  const restoreIdentity = saveIdentity(directory, earlier);
  if (restoreIdentity === undefined) return undefined;
  return () =>
    withDirectoryOwnership(directory, async () => {
      const joined = readIdentityDirectory(directory);
      if (!sharesRoot(listRootNames(earlier.material.ca), joined)) return undefined;
      // Restore the old key only if the name changed, because a join under the same name invalidates that key.
      if (joined.facts.identity !== earlier.facts.identity) restoreIdentity();
      editConfig(file, () => text);
      finishJoin(directory);
      return leaf;
    });
}
