/** Deletes, renames and creates entries on a node. If the entry is a symbolic link, the link is never followed. */
import { posix } from 'node:path';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { isEntryName } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';

/** Limits of one recursive deletion (docs/reference/limits.md). */
const MAX_DELETED_ENTRIES = 100_000;
const MAX_DELETION_MS = 10 * 60_000;
const MAX_DEPTH = 128;
const PARALLEL_REQUESTS = 32;
const NOT_FOUND = 404;

/** Resolves the directory of a path, but not its last component. Rejects a path that does not end in a name. */
export async function resolveEntryPath(files: RemoteFiles, path: string): Promise<string> {
  const name = path.slice(path.lastIndexOf('/') + 1);
  if (!path.startsWith('/') || path.includes('\0') || !isEntryName(name))
    throw new HttpStatusError(400, 'Invalid path: it must be absolute and end in a name other than "." or "..".');
  return posix.join(await files.realpath(posix.dirname(path)), name);
}

/** Rejects if the path exists, even as a dangling symbolic link. */
export async function assertPathIsFree(files: RemoteFiles, path: string): Promise<void> {
  try {
    await files.lstat(path);
  } catch (error) {
    if (error instanceof HttpStatusError && error.status === NOT_FOUND) return;
    throw error;
  }
  throw new HttpStatusError(409, `"${posix.basename(path)}" already exists. Choose another name.`);
}

/** Deletes a directory with its contents. It stops at the first failure. */
export class DirectoryDeletion {
  readonly #files: RemoteFiles;
  readonly #deadlineMs = performance.now() + MAX_DELETION_MS;
  #entries = 0;

  constructor(files: RemoteFiles) {
    this.#files = files;
  }

  /** @param path A path without symbolic links. */
  async run(path: string, depth = 0): Promise<void> {
    if (depth > MAX_DEPTH)
      throw new HttpStatusError(
        409,
        `Folders are nested more than ${MAX_DEPTH} deep. Use a terminal to delete the rest.`,
      );
    for (let isCut = true; isCut;) {
      const listing = await this.#files.list(path);
      // The listing has the resolved path, which differs if the directory was replaced by a link in the meantime.
      if (listing.path !== path) throw new HttpStatusError(409, `"${path}" changed during the deletion. Try again.`);
      const entries = listing.entries.map(({ name, kind, isLink }) => ({
        path: posix.join(path, name),
        isDirectory: kind === 'folder' && !isLink,
      }));
      const others = entries.filter(({ isDirectory }) => !isDirectory);
      for (let at = 0; at < others.length; at += PARALLEL_REQUESTS) {
        const batch = others.slice(at, at + PARALLEL_REQUESTS);
        this.#count(batch.length);
        await Promise.all(batch.map((entry) => this.#files.unlink(entry.path)));
      }
      for (const entry of entries) if (entry.isDirectory) await this.run(entry.path, depth + 1);
      this.#count(1);
      isCut = listing.isCut && entries.length > 0;
    }
    await this.#files.removeDirectory(path);
  }

  #count(entries: number): void {
    this.#entries += entries;
    if (this.#entries > MAX_DELETED_ENTRIES || performance.now() > this.#deadlineMs)
      throw new HttpStatusError(409, 'The folder is too large to delete in one step. Delete it again to continue.');
  }
}
