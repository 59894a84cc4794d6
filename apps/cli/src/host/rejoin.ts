/** Lets `xylem join` continue after it was killed, and go back to the agent that was running before it. */
import { hash, randomUUID } from 'node:crypto';
import { existsSync, lstatSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { joinByToken } from '@xylem/api';
import { ROOT_ADDRESSES_FILE } from '@xylem/net';
import {
  KeyFileError,
  UNFINISHED_JOIN_FILE,
  deleteInactiveKeys,
  getOrCreateNextKey,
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
import { awaitReady } from './readiness.ts';

export interface JoinResult extends StoredIdentity {
  readonly registryPort?: number | undefined;
  /** The agent's site before this join, if that was another site of the same deployment. */
  readonly formerLeaf?: string | undefined;
}

/** A damaged identity is a reason to join again, and must not prevent it. */
function findIdentity(directory: string): StoredIdentity | undefined {
  try {
    return readIdentityDirectory(directory);
  } catch (error) {
    if (error instanceof KeyFileError) return undefined;
    throw error;
  }
}

function leafOf({ facts }: StoredIdentity): string {
  return facts.identity.split('/')[1] ?? '';
}

/** Follows no link, with which the agent could have root copy any file for it. */
function readUnfinished(directory: string): string | undefined {
  const file = join(directory, UNFINISHED_JOIN_FILE);
  return lstatSync(file, { throwIfNoEntry: false })?.isFile() === true ? readForeignFile(file) : undefined;
}

function sharesRoot(roots: readonly string[], { material }: StoredIdentity): boolean {
  return listRootNames(material.ca).some((root) => roots.includes(root));
}

/** Spends an agent's single-use token, unless a join that did not reach `finishJoin` has already done so. */
export async function joinOrResume(options: Parameters<typeof joinByToken>[0]): Promise<JoinResult> {
  const { directory, token, as } = options;
  prepareIdentityDirectory(directory);
  const file = join(directory, UNFINISHED_JOIN_FILE);
  const digestOf = (key: string): string => hash('sha256', [token.secret.reveal(), as.name, key.trim()].join());
  const current = findIdentity(directory);
  const unfinished = readUnfinished(directory);
  const origin = current === undefined ? [] : [leafOf(current), ...listRootNames(current.material.ca)];
  const [digest, leaf, ...roots] = unfinished?.split('\n') ?? ['', ...origin];
  let joined = current;
  if (joined === undefined || digest !== digestOf(joined.material.key)) {
    writeKeyFile(file, [digestOf((await getOrCreateNextKey(directory)).reveal()), leaf, ...roots].join('\n'));
    joined = await joinByToken(options).catch((error: unknown) => {
      if (unfinished === undefined) finishJoin(directory);
      else writeKeyFile(file, unfinished);
      throw error;
    });
  }
  const isSameDeployment = sharesRoot(roots, joined);
  // The agent would otherwise dial another deployment's addresses, and report them to this one.
  if (!isSameDeployment) rmSync(join(directory, ROOT_ADDRESSES_FILE), { force: true });
  return { ...joined, formerLeaf: leaf !== leafOf(joined) && isSameDeployment ? leaf : undefined };
}

export function finishJoin(directory: string): void {
  rmSync(join(directory, UNFINISHED_JOIN_FILE), { force: true });
}

/** A join retains the previous version. Root only points back to it, and copies no key that the agent may have linked to. */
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
    // The next join would otherwise retain the rejected version instead of this one.
    deleteInactiveKeys(directory);
  };
}

/**
 * Remembers the agent in `directory` if it is ready at `ops`. The returned function restores its files, and resolves
 * with its site, or with undefined if the directory has meanwhile joined another deployment.
 */
export async function saveRunningAgent(
  directory: string,
  ops: string | undefined,
): Promise<(() => Promise<string | undefined>) | undefined> {
  const earlier = findIdentity(directory);
  if (ops === undefined || earlier === undefined || (await awaitReady(ops, 0)) !== undefined) return undefined;
  // After an interrupted rename, the files are no longer those of the running agent.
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
      // Under the same name, only the new key is valid.
      if (joined.facts.identity !== earlier.facts.identity) restoreIdentity();
      editConfig(file, () => text);
      finishJoin(directory);
      return leaf;
    });
}
