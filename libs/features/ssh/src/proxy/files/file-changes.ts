/** Deletes, renames and creates entries on a node. If the entry is a symbolic link, the link is never followed. */
import { posix } from 'node:path';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { isEntryName } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';

/** Limits of one recursive deletion (docs/reference/limits.md). */
const MAX_DELETED_ENTRIES = 100_000;
const MAX_DELETION_MS = 10 * 60_000;
const MAX_DEPTH = 128;
const PARALLEL_UNLINKS = 512;
const PARALLEL_LISTINGS = 32;
/** Below a level with more directories than this, they are listed one at a time, which bounds the paths in memory. */
const WIDE_LEVEL = 10_000;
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
  run(path: string): Promise<void> {
    return this.#deleteLevel([path], 0, PARALLEL_LISTINGS);
  }

  /** Deletes directories of the same depth, `width` at a time. */
  async #deleteLevel(directories: readonly string[], depth: number, width: number): Promise<void> {
    if (depth > MAX_DEPTH)
      throw new HttpStatusError(
        409,
        `Folders are nested more than ${MAX_DEPTH} deep. Use a terminal to delete the rest.`,
      );
    for (const group of split(directories, width)) {
      for (let unread = group; unread.length > 0;) {
        const { below, cut } = await this.#deleteFiles(unread);
        if (below.length > 0) await this.#deleteLevel(below, depth + 1, below.length > WIDE_LEVEL ? 1 : width);
        unread = cut;
      }
      await Promise.all(group.map((path) => this.#files.removeDirectory(path)));
      this.#count(group.length);
    }
  }

  /** Deletes all but the subdirectories. Returns those, and the directories that have more entries than were listed. */
  async #deleteFiles(directories: readonly string[]): Promise<{ below: string[]; cut: string[] }> {
    const below: string[] = [];
    const others: string[] = [];
    const cut: string[] = [];
    const list = async (path: string): Promise<void> => {
      const listing = await this.#files.list(path);
      // The listing has the resolved path, which differs if the directory was replaced by a link in the meantime.
      if (listing.path !== path) throw new HttpStatusError(409, `"${path}" changed during the deletion. Try again.`);
      for (const { name, kind, isLink } of listing.entries)
        (kind === 'folder' && !isLink ? below : others).push(posix.join(path, name));
      if (listing.isCut && listing.entries.length > 0) cut.push(path);
    };
    await Promise.all(directories.map(list));
    for (const group of split(others, PARALLEL_UNLINKS)) {
      this.#count(group.length);
      await Promise.all(group.map((path) => this.#files.unlink(path)));
    }
    return { below, cut };
  }

  #count(entries: number): void {
    this.#entries += entries;
    if (this.#entries > MAX_DELETED_ENTRIES || performance.now() > this.#deadlineMs)
      throw new HttpStatusError(409, 'The folder is too large to delete in one step. Delete it again to continue.');
  }
}

function* split(paths: readonly string[], size: number): Generator<readonly string[]> {
  for (let at = 0; at < paths.length; at += size) yield paths.slice(at, at + size);
}
