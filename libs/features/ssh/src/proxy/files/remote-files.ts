import { posix } from 'node:path';
import { toPrintableAscii } from '@xylem/base';
import type { Listing, RemoteEntry } from './messages.ts';
import type { Client, FileEntryWithStats, InputAttributes, SFTPWrapper, Stats } from 'ssh2';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { describeClosedConnection } from '../closed-connection.ts';
import { escapeFileNames } from './file-names.ts';

/** Maximum entries in a listing. The web UI shows no more, and a malicious node could list forever. */
const MAX_ENTRIES = 10_000;
/**
 * An empty directory response counts as this many entries towards MAX_ENTRIES, so that a node cannot send empty
 * responses forever. A well-behaved server sends at most one per directory.
 */
const NO_NAME = 1_000;
/** Maximum name and path lengths, as on Linux. SFTP itself allows 256 KiB for each. */
const LONGEST_NAME = 255;
export const LONGEST_PATH = 4_096;
const PIECE_BYTES = 65_536;
/**
 * Maximum concurrent SFTP requests per transfer. They fill the 2 MiB window of an SSH channel, which allows 40 MB/s at
 * a round-trip time of 50 ms.
 */
const MAX_PIECES = 32;
/** ssh2 sends a longer write in several steps, each after the answer to the last, unless the server is OpenSSH. */
const SINGLE_WRITE_BYTES = 31_000;
/** How many READDIR requests travel together, at first and later. OpenSSH answers each with up to 100 entries. */
const [FIRST_READDIRS, LATER_READDIRS] = [5, 48];
/** How much of a file `read` requests before it is needed. */
export const READ_AHEAD_BYTES = MAX_PIECES * PIECE_BYTES;
/** SFTP version 3 status codes. */
const [NO_SUCH_FILE, PERMISSION_DENIED] = [2, 3];
const MS_PER_SECOND = 1_000;
/** The flags SSH_FXF_READ, SSH_FXF_WRITE, SSH_FXF_CREAT and SSH_FXF_EXCL. */
const READ = 0x01;
export const [WRITE, CREATE, EXCLUSIVE] = [0x02, 0x08, 0x20];

type Done<Answer> = (error: Error | null | undefined, answer: Answer) => void;

/** The SSH connection has closed. The status is 503 unless someone has ended it, so that an upload resumes by itself. */
export class ConnectionLostError extends HttpStatusError {
  constructor(denial?: string) {
    super(denial === undefined ? 503 : 409, describeClosedConnection(denial));
  }
}

/** Accesses a node's files over SFTP as one user. Methods reject with a user-facing HttpStatusError. */
export class RemoteFiles {
  readonly closed: Promise<void>;
  readonly #client: Client;
  readonly #sftp: SFTPWrapper;
  /** Reject functions of the outstanding requests. */
  readonly #waiting = new Set<(error: Error) => void>();
  readonly #denial: () => string | undefined;
  /** Servers reuse handles, so a second CLOSE could close another file. */
  readonly #closedHandles = new WeakSet<Buffer>();
  #isOver = false;
  #canCopy = false;

  private constructor(client: Client, sftp: SFTPWrapper, denial: () => string | undefined) {
    this.#denial = denial;
    this.#client = client;
    this.#sftp = sftp;
    escapeFileNames(sftp);
    this.closed = new Promise((resolve) => {
      const over = (): void => {
        this.#isOver = true;
        for (const reject of this.#waiting) reject(new ConnectionLostError(denial()));
        client.end();
        resolve();
      };
      client.once('close', over);
      sftp.once('close', over);
    });
    sftp.on('error', () => client.destroy());
  }

  /** @param denial Returns why the connection was closed on purpose, if it was. */
  static open(client: Client, denial: () => string | undefined = () => undefined): Promise<RemoteFiles> {
    return new Promise((resolve, reject) => {
      client.once('close', () => reject(new ConnectionLostError(denial())));
      client.sftp((error, sftp) => {
        if (error === undefined) return resolve(new RemoteFiles(client, sftp, denial));
        reject(new HttpStatusError(409, `SFTP could not be started on this node: ${toPrintableAscii(error.message)}`));
        client.destroy();
      });
    });
  }

  /** Whether `copyOnNode` is known to work. */
  get canCopy(): boolean {
    return this.#canCopy;
  }

  close(): void {
    this.#client.end();
  }

  /** Lists a directory. A relative path is resolved against the user's home directory. */
  async list(path: string): Promise<Listing> {
    const opening = this.#request<Buffer>((done) => this.#sftp.opendir(path || '.', done));
    const reading = opening.then((handle) => this.#readDirectory(handle).finally(() => this.release(handle)));
    const [absolute, { found, isCut }] = await Promise.all([this.realpath(path || '.'), reading]);
    if (absolute.length > LONGEST_PATH) throw new HttpStatusError(409, 'The directory path is too long.');
    // OpenSSH lists nothing in a directory that may be read, but not entered.
    if (found.length === 0)
      await this.stat(`${absolute}/.`).catch((error: unknown) => {
        if (error instanceof ConnectionLostError || (error instanceof HttpStatusError && error.status === 403))
          throw error;
      });
    const entries = await Promise.all(found.map((entry) => this.#describe(absolute, entry)));
    return { path: absolute, entries, isCut };
  }

  stat(path: string): Promise<Stats> {
    return this.#request((done) => this.#sftp.stat(path, done));
  }

  /** Like `stat`, but describes a symbolic link itself. */
  lstat(path: string): Promise<Stats> {
    return this.#request((done) => this.#sftp.lstat(path, done));
  }

  realpath(path: string): Promise<string> {
    return this.#request((done) => this.#sftp.realpath(path, done));
  }

  unlink(path: string): Promise<void> {
    return this.#request((done) => this.#sftp.unlink(path, (error) => done(error)));
  }

  /** Fails if `to` exists. */
  rename(from: string, to: string): Promise<void> {
    return this.#request((done) => this.#sftp.rename(from, to, (error) => done(error)));
  }

  /** Like `rename`, but replaces `to` in one step. */
  renameOver(from: string, to: string): Promise<void> {
    return this.#request((done) => this.#sftp.ext_openssh_rename(from, to, (error) => done(error)));
  }

  hardLink(from: string, to: string): Promise<void> {
    return this.#request((done) => this.#sftp.ext_openssh_hardlink(from, to, (error) => done(error)));
  }

  setAttributes(path: string, attributes: InputAttributes): Promise<void> {
    return this.#request((done) => this.#sftp.setstat(path, attributes, (error) => done(error)));
  }

  removeDirectory(path: string): Promise<void> {
    return this.#request((done) => this.#sftp.rmdir(path, (error) => done(error)));
  }

  makeDirectory(path: string): Promise<void> {
    return this.#request((done) => this.#sftp.mkdir(path, (error) => done(error)));
  }

  /**
   * Yields the bytes from `at` to `end` or to the end of the file, reading on demand.
   *
   * @param file A path, or a handle, which this closes.
   */
  async *read(file: string | Buffer, at: number, end = Infinity): AsyncGenerator<Buffer, undefined> {
    const handle = typeof file === 'string' ? await this.openHandle(file) : file;
    const ahead: Promise<Buffer>[] = [];
    let next = at;
    try {
      // A file of unknown size is usually empty or short.
      for (let window = end === Infinity ? 1 : MAX_PIECES; ; window = MAX_PIECES) {
        for (; ahead.length < window && next < end; next += PIECE_BYTES) {
          const piece = this.#readPiece(handle, next, Math.min(PIECE_BYTES, end - next));
          // Only the first failure is reported. This keeps the others from becoming unhandled rejections.
          piece.catch(() => undefined);
          ahead.push(piece);
        }
        const piece = await ahead.shift();
        if (piece === undefined || piece.length === 0) return;
        const isLast = end === Infinity ? piece.length < PIECE_BYTES : ahead.length === 0 && next >= end;
        // The reader may take its time over the last piece.
        if (isLast) this.release(handle);
        yield piece;
        if (isLast) return;
      }
    } finally {
      this.release(handle);
    }
  }

  /** Opens a file, by default for reading. `mode` applies to a file that this creates. */
  openHandle(path: string, flags = READ, mode?: number): Promise<Buffer> {
    return this.#request((done) => this.#sftp.open(path, flags, mode === undefined ? {} : { mode }, done));
  }

  /** Does nothing if the handle has been closed before. */
  closeHandle(handle: Buffer): Promise<void> {
    if (this.#closedHandles.has(handle)) return Promise.resolve();
    this.#closedHandles.add(handle);
    return this.#request((done) => this.#sftp.close(handle, (error) => done(error)));
  }

  /** Closes a handle without waiting for the outcome. */
  release(handle: Buffer): void {
    this.closeHandle(handle).catch(() => undefined);
  }

  /** Returns the free space of a file's disk, or Infinity if the server does not tell. Some of it is reserved for root. */
  async measureFreeBytes(path: string, isRoot: boolean): Promise<number> {
    const disk = await this.#request<Record<'f_frsize' | 'f_blocks' | 'f_bfree' | 'f_bavail', number>>((done) =>
      this.#sftp.ext_openssh_statvfs(path, done),
    ).catch(() => undefined);
    if (disk === undefined || Number(disk.f_blocks) === 0) return Infinity;
    return Number(isRoot ? disk.f_bfree : disk.f_bavail) * Number(disk.f_frsize);
  }

  /**
   * Gives an open file the content of the file `from`, which is `bytes` long. The node finishes the copy even if the
   * connection is lost. Resolves with false, and changes nothing, if the server cannot copy (OpenSSH before 9.0).
   */
  async copyOnNode(handle: Buffer, from: string, bytes: number): Promise<boolean> {
    const measuring = this.#request<Stats>((done) => this.#sftp.fstat(handle, done));
    measuring.catch(() => undefined);
    const source = await this.openHandle(from);
    const copyFrom = (at: number): Promise<void> =>
      this.#request((done) => this.#sftp.ext_copy_data(source, at, 0, handle, at, (error) => done(error)));
    try {
      const { size } = await measuring;
      // A copy of nothing shows whether the server can copy.
      if (!this.#canCopy && !(await succeeds(copyFrom(bytes)))) return false;
      this.#canCopy = true;
      // The requests travel together. The copy comes last, because OpenSSH drops what is queued when it loses its client.
      await Promise.all([size > bytes && this.truncate(handle, bytes), copyFrom(0)]);
      return true;
    } finally {
      this.release(source);
    }
  }

  truncate(handle: Buffer, size: number): Promise<void> {
    return this.#request((done) => this.#sftp.fsetstat(handle, { size }, (error) => done(error)));
  }

  /** Writes from the offset `start`, and returns the offset of the end. No write is outstanding when it settles. */
  async write(handle: Buffer, start: number, source: AsyncIterable<Buffer> | Iterable<Buffer>): Promise<number> {
    const pending = new Set<Promise<void>>();
    let at = start;
    try {
      for await (const piece of source) {
        const written = this.#writePiece(handle, piece, at).then(() => void pending.delete(written));
        written.catch(() => undefined);
        pending.add(written);
        at += piece.length;
        if (pending.size >= MAX_PIECES) await Promise.race(pending);
      }
      await Promise.all(pending);
    } finally {
      await Promise.allSettled(pending);
    }
    return at;
  }

  /** Writes a whole file and closes it in one round trip. A server handles the requests for one file in order. */
  async writeAndClose(handle: Buffer, content: Buffer): Promise<void> {
    const requests = Array.from({ length: Math.ceil(content.length / SINGLE_WRITE_BYTES) }, (_, index) => {
      const at = index * SINGLE_WRITE_BYTES;
      return this.#writePiece(handle, content.subarray(at, at + SINGLE_WRITE_BYTES), at);
    });
    await Promise.all([...requests, this.closeHandle(handle)]);
  }

  #writePiece(handle: Buffer, piece: Buffer, at: number): Promise<void> {
    return this.#request((done) => this.#sftp.write(handle, piece, 0, piece.length, at, (error) => done(error)));
  }

  async #readDirectory(handle: Buffer): Promise<{ found: FileEntryWithStats[]; isCut: boolean }> {
    const found: FileEntryWithStats[] = [];
    let [received, isComplete] = [0, false];
    // Each answer is cut to the limit as it arrives, because a malicious node can put 20,000 entries in every one.
    const readSome = async (): Promise<'more' | 'end'> => {
      const some = await this.#request<FileEntryWithStats[] | undefined>((done) =>
        this.#sftp.readdir(handle, (error, list) => (isEnd(error) ? done(null, undefined) : done(error, list))),
      );
      if (some === undefined) return 'end';
      received += some.length || NO_NAME;
      for (const { filename, attrs } of some) {
        // Drop extended attributes and the long name, whose size the node controls.
        if (isEntryName(filename) && found.length < MAX_ENTRIES)
          found.push({ filename, longname: '', attrs: Object.assign(attrs, { extended: {} }) });
      }
      return 'more';
    };
    for (let count = FIRST_READDIRS; !isComplete && received < MAX_ENTRIES; count = LATER_READDIRS) {
      for (const answer of await Promise.allSettled(Array.from({ length: count }, readSome))) {
        if (answer.status === 'fulfilled') isComplete ||= answer.value === 'end';
        // A server may refuse to read beyond the end.
        else if (!isComplete) throw answer.reason;
      }
    }
    return { found, isCut: received >= MAX_ENTRIES };
  }

  async #readPiece(handle: Buffer, at: number, length: number): Promise<Buffer> {
    const piece = Buffer.allocUnsafe(length);
    let filled = 0;
    while (filled < length && !this.#closedHandles.has(handle)) {
      const from = filled;
      const read = await this.#request<number>((done) =>
        this.#sftp.read(handle, piece, from, length - from, at + from, (error, bytes) => done(error, bytes)),
      );
      if (read === 0) break;
      filled += read;
    }
    return piece.subarray(0, filled);
  }

  async #describe(directory: string, { filename: name, attrs }: FileEntryWithStats): Promise<RemoteEntry> {
    const isLink = attrs.isSymbolicLink();
    const own = isLink ? await this.stat(posix.join(directory, name)).catch(() => attrs) : attrs;
    const kind = own.isDirectory() ? 'folder' : own.isFile() ? 'file' : 'other';
    return { name, kind, isLink, bytes: own.size, modifiedMs: own.mtime * MS_PER_SECOND };
  }

  #request<Answer>(start: (done: Done<Answer>) => void): Promise<Answer> {
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    if (this.#isOver) return Promise.reject(new ConnectionLostError(this.#denial()));
    this.#waiting.add(reject);
    try {
      start((error, answer) => (error ? reject(explained(error, this.#denial())) : resolve(answer)));
    } catch (error) {
      // ssh2 throws if the server lacks an extension.
      reject(error);
    }
    return promise.finally(() => this.#waiting.delete(reject));
  }
}

/** Resolves with undefined if the path does not exist or may not be examined. */
export function unlessMissing<Answer>(request: Promise<Answer>): Promise<Answer | undefined> {
  return request.catch((error: unknown) => {
    if (error instanceof ConnectionLostError) throw error;
    return undefined;
  });
}

/** Resolves with false if the server refuses the request. Rejects if the connection is lost. */
export async function succeeds(request: Promise<unknown>): Promise<boolean> {
  return (await unlessMissing(request.then(() => true))) ?? false;
}

/** Returns false for an invalid name, including a name with which a malicious node could refer to another directory. */
export function isEntryName(name: string): boolean {
  return name.length <= LONGEST_NAME && name !== '' && name !== '.' && name !== '..' && !/[/\0]/.test(name);
}

function isEnd(error: Error | null | undefined): boolean {
  return error !== null && error !== undefined && 'code' in error && error.code === 1;
}

function explained(error: Error, denial: string | undefined): HttpStatusError {
  const code = 'code' in error ? error.code : undefined;
  // Every answer of the server has a status code.
  if (typeof code !== 'number') return new ConnectionLostError(denial);
  if (code === NO_SUCH_FILE) return new HttpStatusError(404, 'No such file or directory on the node.');
  if (code === PERMISSION_DENIED) return new HttpStatusError(403, 'Permission denied on the node.');
  return new HttpStatusError(409, `The operation failed on the node: ${error.message.replace(/\.?$/, '.')}`);
}
