import { posix } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { escapeUnprintable } from '@xylem/base';
import { ZipFile } from 'yazl';
import type { Listing, RemoteEntry } from './messages.ts';
import { ConnectionLostError, READ_AHEAD_BYTES } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';
import { HttpStatusError } from '@xylem/proxy/http/http-error';

/** Compression level. Higher levels take three times the CPU time and reduce the size by only a tenth. */
const COMPRESSION = 1;
/** Files above this size, just under 4 GiB, are stored in the ZIP64 format. */
const ZIP64_BYTES = 0xf000_0000;
/**
 * Memory limit for the ZIP central directory, because a malicious node could list files forever. It allows 200,000
 * files.
 */
const MAX_NAME_BYTES = 134_217_728;
/** Memory per entry, excluding its name. */
const ENTRY_BYTES = 500;
/** Maximum number of files that are being read or queued. */
const CONCURRENCY = 128;
/** Memory limit for what has been read of those files. */
const MAX_AHEAD_BYTES = 4 * READ_AHEAD_BYTES;
const PARALLEL_LISTINGS = 32;
const MISSING = 'FILES THAT ARE MISSING HERE.txt';
const REASONS = new Map([
  [403, 'permission denied'],
  [404, 'no longer there'],
]);
/** Path and drive separators of other systems, and control characters. */
const ODD = /[\\:\p{Cc}\p{Cf}]/gu;

interface Directory {
  readonly path: string;
  /** The path in the archive. */
  readonly inside: string;
}

/**
 * Streams a directory as a ZIP file. An extra entry names whatever is left out, with the reason: unreadable entries,
 * special files, and symlinks to directories, which could form a loop.
 */
export class Archive {
  readonly output = new PassThrough().setMaxListeners(2 * CONCURRENCY);
  readonly #files: RemoteFiles;
  readonly #zip = new ZipFile();
  readonly #missing: string[] = [];
  readonly #adding = new Set<Promise<void>>();
  /** The directories that have been found, but not listed. */
  readonly #unlisted: Directory[] = [];
  #nameBytes = 0;
  #aheadBytes = 0;

  constructor(files: RemoteFiles, root: Listing) {
    this.#files = files;
    this.#zip.on('error', (error: Error) => this.output.destroy(error));
    this.#zip.outputStream.pipe(this.output);
    this.#pack(root).catch((error: unknown) => this.#fail(error));
  }

  #fail(error: unknown): void {
    this.output.destroy(error instanceof Error ? error : new Error(String(error)));
  }

  async #pack(root: Listing): Promise<void> {
    const name = posix.basename(root.path).replace(ODD, '_');
    const top = { path: root.path, inside: name === '' || name === MISSING ? 'files' : name };
    await this.#addDirectory(top, this.#admit(top, root));
    while (this.#unlisted.length > 0 && !this.output.destroyed) {
      const group = this.#unlisted.splice(-PARALLEL_LISTINGS);
      const listings = await Promise.all(group.map((directory) => this.#list(directory)));
      for (const [index, directory] of group.entries()) await this.#addDirectory(directory, listings[index]);
    }
    await Promise.all(this.#adding);
    if (this.#missing.length > 0) this.#zip.addBuffer(Buffer.from(`${this.#missing.join('\n')}\n`), MISSING);
    this.#zip.end();
  }

  async #list(directory: Directory): Promise<readonly RemoteEntry[] | undefined> {
    const listing = await this.#files
      .list(directory.path)
      .catch((error: unknown) => this.#leaveOut(directory.path, error));
    return listing && this.#admit(directory, listing);
  }

  /** Counts a listing against the memory limit. */
  #admit({ path, inside }: Directory, { entries, isCut }: Listing): readonly RemoteEntry[] {
    this.#nameBytes += (entries.length + 1) * (inside.length + ENTRY_BYTES);
    if (isCut || this.#nameBytes > MAX_NAME_BYTES)
      throw new HttpStatusError(409, `${path} contains too many files. Download its subfolders separately.`);
    return entries;
  }

  async #addDirectory({ path, inside }: Directory, entries: readonly RemoteEntry[] | undefined): Promise<void> {
    if (entries === undefined || this.output.destroyed) return;
    this.#zip.addEmptyDirectory(inside);
    const names = chooseNames(entries);
    for (const [index, entry] of entries.entries()) {
      if (this.output.destroyed) return;
      const [from, to] = [posix.join(path, entry.name), `${inside}/${names[index]}`];
      if (entry.kind === 'other')
        this.#noteMissing(from, entry.isLink ? 'a link to no regular file' : 'not a regular file');
      else if (entry.kind === 'folder' && entry.isLink) this.#noteMissing(from, 'a link to a folder');
      else if (entry.kind === 'folder') this.#unlisted.push({ path: from, inside: to });
      if (entry.kind !== 'file') continue;
      const ahead = Math.min(entry.bytes, READ_AHEAD_BYTES);
      this.#aheadBytes += ahead;
      const adding: Promise<void> = this.#addFile(from, to, entry)
        .catch((error: unknown) => this.#fail(error))
        .then(() => {
          this.#aheadBytes -= ahead;
          this.#adding.delete(adding);
        });
      this.#adding.add(adding);
      while (this.#adding.size >= CONCURRENCY || this.#aheadBytes >= MAX_AHEAD_BYTES) await Promise.race(this.#adding);
    }
  }

  /** Resolves when the file has been packed. */
  async #addFile(path: string, inside: string, { bytes, modifiedMs }: RemoteEntry): Promise<void> {
    // Read to the end if the size is 0, which virtual files such as those in /proc report.
    const pieces = this.#files.read(path, 0, bytes || Infinity);
    // Read ahead, so that round trips overlap, and so that an unreadable file is not packed as an empty one.
    const first = await pieces.next().catch((error: unknown) => this.#leaveOut(path, error));
    if (first === undefined || this.output.destroyed) {
      await pieces.return(undefined);
      return;
    }
    const options = {
      mtime: new Date(modifiedMs),
      compressionLevel: COMPRESSION,
      forceZip64Format: bytes > ZIP64_BYTES,
    };
    const content = Readable.from(this.#read(path, first.value, pieces), { objectMode: false });
    const stop = (): void => void content.destroy();
    this.output.once('close', stop);
    content.on('error', (error) => this.output.destroy(error));
    this.#zip.addReadStreamLazy(inside, options, (take) => take(undefined, content));
    await new Promise<void>((resolve) => {
      content.once('close', () => {
        this.output.off('close', stop);
        resolve();
      });
    });
    await pieces.return(undefined);
  }

  async *#read(path: string, first: Buffer | undefined, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    if (first !== undefined) yield first;
    try {
      yield* rest;
    } catch (error) {
      this.#leaveOut(path, error, 'packed only in part: ');
    }
  }

  #leaveOut(path: string, error: unknown, prefix = ''): undefined {
    if (!(error instanceof HttpStatusError) || error instanceof ConnectionLostError) throw error;
    this.#noteMissing(path, prefix + (REASONS.get(error.status) ?? 'the node could not read it'));
  }

  #noteMissing(path: string, reason: string): void {
    this.#nameBytes += path.length;
    this.#missing.push(`${escapeUnprintable(path)}: ${reason}`);
  }
}

/** Returns a distinct name for each entry of a directory. A name without odd characters stays as it is. */
function chooseNames(entries: readonly RemoteEntry[]): readonly string[] {
  const taken = new Set(entries.map(({ name }) => name));
  const chosenNames = new Set<string>();
  let copies = 0;
  return entries.map(({ name }) => {
    const plain = name.replace(ODD, '_');
    let chosen = plain;
    // A directory that changes while it is listed can report a name twice.
    while (chosenNames.has(chosen) || (chosen !== name && taken.has(chosen))) chosen = `(${(copies += 1)}) ${plain}`;
    chosenNames.add(chosen);
    return chosen;
  });
}
