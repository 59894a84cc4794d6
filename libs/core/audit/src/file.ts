import { constants } from 'node:fs';
import { open, readdir, rename, stat, truncate } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { makeDirectoryAsync, syncDirectoryAsync } from '@xylem/platform';
import { chainLine, INITIAL_CHAIN_HEAD, readChainTail, readLines, UnchainedRun } from './chain.ts';
import type { ChainHead, ChainTail } from './chain.ts';
import { isDiskFault } from './disk.ts';
import { isVisitorLine } from './line.ts';
import { AuditError } from './types.ts';

const MODE = 0o600;
const DIRECTORY_MODE = 0o700;
/** Suffix of a rotated file: its rotation time in Unix milliseconds. */
const ROTATED_SUFFIX = /^\d{13}$/;
/** The earliest rotated files are named by their last sequence number. */
const FORMAT_1_ROTATED_SUFFIX = /^\d{12}$/;

/** Rotates and deletes audit files on behalf of a process that may write only the current file, not its directory. */
export interface AuditDirectoryOwner {
  /** Renames the current file, and creates an empty one in its place. */
  rotate(rotatedPath: string): Promise<unknown>;
  remove(rotatedPath: string): Promise<unknown>;
}

/** An audit file for appending. Methods reject with the system error; call `repair` before writing again. */
export class AuditFile {
  readonly path: string;
  #opened: FileHandle | undefined;
  #size = 0;
  #visitorBytes = 0;
  /** Whether `#visitorBytes` includes the lines that the file had when it was opened. */
  #areVisitorsCounted = false;
  #head = INITIAL_CHAIN_HEAD;
  /** The text of a failed append, which may be partly on disk. Empty if no append has failed. */
  #attempted = '';
  /** Whether the file's directory entry has been synced to disk. Syncing a new file does not sync its directory. */
  #isNameSynced = false;

  constructor(path: string) {
    this.path = path;
  }

  /**
   * Opens or creates the file and terminates a partial last line. Resolves with the lines without a hash at the end of
   * the log. Rejects with an AuditError, after which it can be called again.
   */
  async open(createsDirectory: boolean): Promise<UnchainedRun> {
    try {
      if (createsDirectory) await makeDirectoryAsync(dirname(this.path), DIRECTORY_MODE);
      this.#opened = await openForAppending(this.path);
      const { size } = await this.#handle.stat();
      const { head, unchained } = await findChainTail(this.path, size);
      [this.#size, this.#head, this.#areVisitorsCounted] = [size, head, size === 0];
      const { buffer } = await this.#handle.read(Buffer.alloc(1), 0, 1, Math.max(0, size - 1));
      if (size > 0 && buffer.toString() !== '\n') await this.#write('\n');
      return unchained;
    } catch (error) {
      await this.close();
      [this.#opened, this.#attempted] = [undefined, ''];
      const remedy = isDiskFault(error)
        ? 'free disk space or repair the disk'
        : 'make its directory writable for this service';
      throw new AuditError(`cannot open the audit file ${this.path}: ${errorMessage(error)}; ${remedy}`, {
        cause: error,
      });
    }
  }

  get isOpen(): boolean {
    return this.#opened !== undefined;
  }

  get #handle(): FileHandle {
    if (this.#opened === undefined) throw new AuditError(`the audit file ${this.path} is not open`);
    return this.#opened;
  }

  get size(): number {
    return this.#size;
  }

  /** The bytes in the lines of visitors. Until `countVisitors` is called, it omits what earlier processes wrote. */
  get visitorBytes(): number {
    return this.#visitorBytes;
  }

  /** Reads the file, unless its visitors' lines have been counted already. It must not overlap with an append. */
  async countVisitors(): Promise<void> {
    if (this.#areVisitorsCounted) return;
    let bytes = 0;
    for await (const text of readLines(this.path)) if (isVisitorLine(text)) bytes += text.length + 1;
    [this.#visitorBytes, this.#areVisitorsCounted] = [bytes, true];
  }

  get head(): ChainHead {
    return this.#head;
  }

  /** Chains and appends JSON lines, then syncs the file. After a failure, `repair` removes any partial write. */
  async append(lines: readonly string[]): Promise<void> {
    let [head, text, visitorBytes] = [this.#head, '', 0];
    for (const json of lines) {
      const line = chainLine(head, json);
      text += `${line.text}\n`;
      head = line.head;
      if (isVisitorLine(line.text)) visitorBytes += line.text.length + 1;
    }
    await this.#write(text);
    this.#head = head;
    this.#visitorBytes += visitorBytes;
  }

  async #write(text: string): Promise<void> {
    await this.#assertSoleWriter();
    if (!this.#isNameSynced) await syncDirectoryAsync(dirname(this.path));
    this.#isNameSynced = true;
    this.#attempted = text;
    await this.#handle.appendFile(text);
    await this.#handle.datasync();
    this.#attempted = '';
    this.#size += text.length;
  }

  /** Removes the partial data from a failed append. Data from another writer is left in place and causes an error. */
  async repair(): Promise<void> {
    if (this.#attempted !== '') {
      const tail = await this.#readPastEnd(this.#attempted.length);
      if (this.#attempted.startsWith(tail)) await this.#truncate();
      this.#attempted = '';
    }
    await this.#assertSoleWriter();
  }

  /** Renames the file with a timestamp suffix and starts a new one. If that fails, the current file stays in use. */
  async rotate(owner?: AuditDirectoryOwner): Promise<void> {
    const before = (await listRotatedFiles(this.path)).at(-1) ?? '.0';
    // Keep the suffixes increasing even if the clock is set back.
    const rotated = `${this.path}.${Math.max(Date.now(), Number(before.slice(before.lastIndexOf('.') + 1)) + 1)}`;
    await (owner?.rotate(rotated) ?? rename(this.path, rotated));
    let next: FileHandle;
    try {
      next = await openForAppending(this.path);
    } catch (error) {
      if (owner === undefined) await rename(rotated, this.path);
      throw error;
    }
    await this.#handle.close();
    this.#opened = next;
    this.#size = this.#visitorBytes = 0;
    this.#isNameSynced = false;
  }

  /** Returns the paths of the rotated files that are subject to the retention limit, oldest first. */
  listRotated(): Promise<readonly string[]> {
    return listFilesWithSuffix(this.path, ROTATED_SUFFIX);
  }

  async close(): Promise<void> {
    await this.#opened?.close();
  }

  /** Windows does not allow truncation through a handle that was opened for appending. */
  #truncate(): Promise<void> {
    return process.platform === 'win32' ? truncate(this.path, this.#size) : this.#handle.truncate(this.#size);
  }

  /** Reads up to `length + 1` bytes that follow the last successful write. */
  async #readPastEnd(length: number): Promise<string> {
    const { buffer, bytesRead } = await this.#handle.read(Buffer.alloc(length + 1), 0, length + 1, this.#size);
    return buffer.toString('latin1', 0, bytesRead);
  }

  async #assertSoleWriter(): Promise<void> {
    const findOnPath = stat(this.path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined;
      throw new AuditError(`cannot check that ${this.path} is still in place: ${error.message}`, { cause: error });
    });
    const [{ size, ino }, onPath] = await Promise.all([this.#handle.stat(), findOnPath]);
    if (onPath?.ino !== ino) {
      throw new AuditError(`${this.path} was moved or removed while in use; put it back, or restart the service`);
    }
    if (size === this.#size) return;
    throw new AuditError(`${this.path} was modified by another process; give each service its own audit file`);
  }
}

function openForAppending(path: string): Promise<FileHandle> {
  // Do not follow symbolic links: anyone who can write to the directory could redirect the log.
  return open(path, constants.O_RDWR | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW, MODE);
}

/** Finds the end of the hash chain. If the file is empty, the chain continues from the last rotated file. */
async function findChainTail(path: string, size: number): Promise<ChainTail> {
  if (size > 0) return readChainTail(path, size);
  const rotated = (await listRotatedFiles(path)).at(-1);
  if (rotated === undefined) return { head: INITIAL_CHAIN_HEAD, unchained: new UnchainedRun() };
  return readChainTail(rotated, (await stat(rotated)).size);
}

/** Returns the paths of the rotated files, oldest first. */
export async function listRotatedFiles(path: string): Promise<readonly string[]> {
  return [
    ...(await listFilesWithSuffix(path, FORMAT_1_ROTATED_SUFFIX)),
    ...(await listFilesWithSuffix(path, ROTATED_SUFFIX)),
  ];
}

async function listFilesWithSuffix(path: string, suffix: RegExp): Promise<readonly string[]> {
  const prefix = `${basename(path)}.`;
  const names = await readdir(dirname(path));
  const matches = names.filter((name) => name.startsWith(prefix) && suffix.test(name.slice(prefix.length)));
  return matches.toSorted().map((name) => join(dirname(path), name));
}
