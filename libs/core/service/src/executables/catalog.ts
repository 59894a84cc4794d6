import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { compareVersions } from '@xylem/base/versions';
import { errorCode, errorMessage } from '@xylem/base';
import { detectExecutablePlatform, EXECUTABLE_PLATFORMS, releaseFileName } from './platforms.ts';
import type { ExecutablePlatform } from './platforms.ts';

const RELEASE_FILE = /^xylem-(\d+\.\d+\.\d+)-([a-z0-9]+-[a-z0-9]+)\.gz$/;
const MAX_FILES = 100;
const MAX_EXECUTABLE_BYTES = 512 * 2 ** 20;
const HEADER_BYTES = 4_096;
const CHUNK_BYTES = 256 * 1_024;

interface Digest {
  /** Size in bytes. */
  readonly size: number;
  /** SHA-256 in lowercase hexadecimal. */
  readonly sha256: string;
}

/** An executable on this machine. `size` and `sha256` describe it as installed, that is, uncompressed. */
export interface CatalogEntry extends Digest {
  readonly platform: ExecutablePlatform;
  readonly version: string;
  /** The file that holds the executable. It is compressed with gzip if its public `name` ends in `.gz`. */
  readonly file: Digest & { readonly name: string; readonly path: string };
}

interface ExecutableFile {
  readonly platform: ExecutablePlatform;
  readonly version: string;
  readonly path: string;
}

interface CatalogOptions {
  /** Directory with release files such as `xylem-1.2.0-win-x64.gz`. It may be missing, and other files are ignored. */
  readonly directory: string;
  /** The uncompressed executable of this process, if it runs as one. */
  readonly running?: ExecutableFile | undefined;
  /** Reports a file or directory that is left out of the catalog. It is not called again for the same problem. */
  readonly onInvalid: (path: string, reason: string) => void;
}

/** Lists the executables on this machine. It follows changes to the directory, and hashes each file only once. */
export class ExecutableCatalog {
  readonly #options: CatalogOptions;
  /** Results by path. `stamp` changes when the file does. */
  readonly #inspected = new Map<string, { readonly stamp: string; readonly entry: CatalogEntry | undefined }>();
  #problems: ReadonlyMap<string, string> = new Map();
  #scan: Promise<readonly CatalogEntry[]> | undefined;
  readonly #closed = new AbortController();

  constructor(options: CatalogOptions) {
    this.#options = options;
  }

  /** Returns the valid release files, newest version first, followed by the running executable. Never rejects. */
  list(): Promise<readonly CatalogEntry[]> {
    this.#scan ??= this.#scanFiles().finally(() => (this.#scan = undefined));
    return this.#scan;
  }

  /** Hashes the release files ahead of the first `list`. It does nothing if there are none. Never rejects. */
  async preload(): Promise<void> {
    const files = await findReleaseFiles(this.#options.directory).catch(() => undefined);
    if (files?.length !== 0) await this.list();
  }

  /** Stops hashing, so that it does not delay the exit of the process. */
  close(): void {
    this.#closed.abort();
  }

  async #scanFiles(): Promise<readonly CatalogEntry[]> {
    const { directory, running, onInvalid } = this.#options;
    const problems = new Map<string, string>();
    const released = await findReleaseFiles(directory).catch((error: unknown) => {
      problems.set(directory, errorMessage(error));
      return [];
    });
    if (released.length > MAX_FILES)
      problems.set(directory, `only the newest ${MAX_FILES} of ${released.length} files are used; remove old versions`);
    const files = [...released.slice(0, MAX_FILES), ...(running === undefined ? [] : [running])];
    const entries: CatalogEntry[] = [];
    for (const file of files) {
      try {
        const entry = await this.#inspectOnce(file);
        if (entry !== undefined) entries.push(entry);
      } catch (error) {
        if (this.#closed.signal.aborted) return [];
        problems.set(file.path, errorMessage(error));
      }
    }
    for (const path of this.#inspected.keys())
      if (!files.some((file) => file.path === path)) this.#inspected.delete(path);
    for (const [path, reason] of problems) if (this.#problems.get(path) !== reason) onInvalid(path, reason);
    this.#problems = problems;
    return entries;
  }

  /** Rejects the first time that a file is found to be invalid. Later calls return undefined until the file changes. */
  async #inspectOnce(file: ExecutableFile): Promise<CatalogEntry | undefined> {
    const stats = await stat(file.path);
    if (!stats.isFile()) throw new Error('not a regular file');
    const stamp = `${stats.ino} ${stats.size} ${stats.ctimeMs}`;
    const known = this.#inspected.get(file.path);
    if (known?.stamp === stamp) return known.entry;
    this.#inspected.set(file.path, { stamp, entry: undefined });
    try {
      const entry = await inspect(file, file === this.#options.running ? '' : '.gz', this.#closed.signal);
      this.#inspected.set(file.path, { stamp, entry });
      return entry;
    } catch (error) {
      // Do not cache a failed system call, such as EMFILE, because the file itself may be valid.
      if (error instanceof Error && 'syscall' in error) this.#inspected.delete(file.path);
      throw error;
    }
  }
}

/**
 * Returns the entry to offer for each platform: the newest that is not newer than `version`. If two entries have the
 * same version, the one listed first is chosen.
 */
export function selectExecutables(entries: readonly CatalogEntry[], version: string): readonly CatalogEntry[] {
  const candidates = entries.filter((entry) => newestFirst(entry, { version }) >= 0).sort(newestFirst);
  return EXECUTABLE_PLATFORMS.flatMap((platform) => candidates.find((entry) => entry.platform === platform) ?? []);
}

function newestFirst(a: { readonly version: string }, b: { readonly version: string }): number {
  return compareVersions(b.version, a.version);
}

async function findReleaseFiles(directory: string): Promise<readonly ExecutableFile[]> {
  const names = await readdir(directory).catch((error: unknown) => {
    if (errorCode(error) === 'ENOENT') return [];
    throw error;
  });
  const files = names
    .toSorted((a, b) => (a < b ? -1 : 1))
    .flatMap((name) => {
      const [, version = '', suffix] = RELEASE_FILE.exec(name) ?? [];
      const platform = EXECUTABLE_PLATFORMS.find((each) => each === suffix);
      return platform === undefined ? [] : [{ platform, version, path: join(directory, name) }];
    });
  return files.sort(newestFirst);
}

/** Hashes a file and the executable in it. Rejects if it is damaged or holds another platform's executable. */
async function inspect(
  { platform, version, path }: ExecutableFile,
  extension: '' | '.gz',
  signal: AbortSignal,
): Promise<CatalogEntry> {
  const [stored, executable] = [new Measurement(), new Measurement()];
  await pipeline(
    createReadStream(path, { highWaterMark: CHUNK_BYTES }),
    async function* (chunks: AsyncIterable<Buffer>) {
      for await (const chunk of chunks) yield extension === '' ? chunk : stored.add(chunk);
    },
    extension === '' ? new PassThrough() : createGunzip({ chunkSize: CHUNK_BYTES }),
    async (chunks: AsyncIterable<Buffer>) => {
      for await (const chunk of chunks) executable.add(chunk);
    },
    { signal },
  );
  const actual = detectExecutablePlatform(executable.header);
  if (actual !== platform)
    throw new Error(`expected an executable for ${platform}, found ${actual ?? 'other data'}; copy the file again`);
  const digest = executable.finish();
  const name = releaseFileName(version, platform, extension);
  return { platform, version, ...digest, file: { name, path, ...(extension === '' ? digest : stored.finish()) } };
}

/** Accumulates the size, the hash and the first bytes of a stream. */
class Measurement {
  header: Buffer = Buffer.alloc(0);
  readonly #hash = createHash('sha256');
  #size = 0;

  add(chunk: Buffer): Buffer {
    if (this.#size < HEADER_BYTES) this.header = Buffer.concat([this.header, chunk.subarray(0, HEADER_BYTES)]);
    this.#size += chunk.length;
    if (this.#size > MAX_EXECUTABLE_BYTES) throw new Error(`exceeds the limit of ${MAX_EXECUTABLE_BYTES} bytes`);
    this.#hash.update(chunk);
    return chunk;
  }

  finish(): Digest {
    return { size: this.#size, sha256: this.#hash.digest('hex') };
  }
}
