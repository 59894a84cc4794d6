import { randomUUID } from 'node:crypto';
import { open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { BackupError } from './archive.ts';

export interface BackupFile {
  readonly path: string;
  readonly atMs: number;
}

const DRAFT_SUFFIX = /\.[0-9a-f-]{36}\.tmp$/;

/** Returns a name such as `xylem-r1-20261225T031500Z.backup`, with an `.age` suffix if the backup is encrypted. */
export function backupFileName(registry: string, atMs: number, isEncrypted: boolean): string {
  const time = new Date(atMs).toISOString().replaceAll(/[-:]|\.\d+/g, '');
  return `xylem-${registry}-${time}.backup${isEncrypted ? '.age' : ''}`;
}

/** Returns the time in a name that `backupFileName` generated for this registry, or undefined for any other name. */
function parseBackupTime(name: string, registry: string): number | undefined {
  const prefix = `xylem-${registry}-`;
  const pattern = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.backup(?:\.age)?$/;
  const rest = name.startsWith(prefix) ? name.slice(prefix.length) : '';
  const atMs = pattern.test(rest) ? Date.parse(rest.replace(pattern, '$1-$2-$3T$4:$5:$6Z')) : Number.NaN;
  return Number.isNaN(atMs) ? undefined : atMs;
}

/** Lists one registry's backups in a directory, oldest first. */
export async function listBackupFiles(dir: string, registry: string): Promise<readonly BackupFile[]> {
  const found = (await readdir(dir)).flatMap((name) => {
    const atMs = parseBackupTime(name, registry);
    return atMs === undefined ? [] : [{ path: join(dir, name), atMs }];
  });
  return found.toSorted((a, b) => a.atMs - b.atMs);
}

/** Deletes the partial backups that a crash of this registry left in a directory. */
export async function deleteDrafts(dir: string, registry: string): Promise<void> {
  for (const name of await readdir(dir)) {
    if (DRAFT_SUFFIX.test(name) && parseBackupTime(name.replace(DRAFT_SUFFIX, ''), registry) !== undefined)
      await rm(join(dir, name), { force: true });
  }
}

/** Writes a backup atomically and durably, with mode 0600. Rejects with a BackupError. */
export async function writeBackupFile(path: string, bytes: Uint8Array): Promise<void> {
  const draft = `${path}.${randomUUID()}.tmp`;
  try {
    await writeFile(draft, bytes, { flag: 'wx', mode: 0o600, flush: true });
    await rename(draft, path);
    const directory = await open(dirname(path), 'r');
    try {
      await directory.sync();
    } finally {
      await directory.close();
    }
  } catch (error) {
    await rm(draft, { force: true }).catch(() => undefined);
    const cause = errorMessage(error).split(',', 1)[0];
    throw new BackupError(`cannot write ${path}: ${cause}; choose a writable directory with free space`, {
      cause: error,
    });
  }
}
