import { constants } from 'node:fs';
import { open, readdir, rename, rm, stat } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { messageOf } from '@xylem/base';
import { chainLine, FIRST_HEAD, readChainTail, UnchainedRun } from './chain.ts';
import type { ChainHead, ChainTail } from './chain.ts';
import { AuditError } from './types.ts';

const MODE = 0o600;
/** Milliseconds since 1970. */
const ASIDE = /^\d{13}$/;
/** Format 1 named rotated files by their last sequence number, and never deleted them. */
const FORMAT_1_ASIDE = /^\d{12}$/;
/** Of 64 MiB each. On a full disk no line could be written, and no machine join. */
const MOST_ASIDES = 64;

/** One audit file, open for appending. Every method rejects with the system's error; after one, `repair` comes first. */
export class AuditFile {
  readonly path: string;
  #handle: FileHandle;
  #size: number;
  #head: ChainHead;
  /** Lines without a hash that the log ended with when it was opened. */
  readonly unchained: UnchainedRun;
  /** What a failed append may have written a part of; empty while nothing has failed. */
  #attempted = '';

  private constructor(path: string, handle: FileHandle, size: number, tail: ChainTail) {
    this.path = path;
    this.#handle = handle;
    this.#size = size;
    this.#head = tail.head;
    this.unchained = tail.unchained;
  }

  /** Opens or creates, and ends a torn line so that the next stands alone; rejects with an AuditError that names the remedy. */
  static async open(path: string): Promise<AuditFile> {
    let handle: FileHandle | undefined;
    try {
      handle = await openForAppending(path);
      const { size } = await handle.stat();
      const file = new AuditFile(path, handle, size, await tailOf(path, size));
      const { buffer } = await handle.read(Buffer.alloc(1), 0, 1, Math.max(0, size - 1));
      if (size > 0 && buffer.toString() !== '\n') await file.#write('\n');
      return file;
    } catch (error) {
      await handle?.close();
      const detail = messageOf(error);
      throw new AuditError(`cannot open the audit file ${path}: ${detail}; make its folder writable for this service`, {
        cause: error,
      });
    }
  }

  get size(): number {
    return this.#size;
  }

  get head(): ChainHead {
    return this.#head;
  }

  /** Chains and appends JSON lines, and waits for the disk. All or nothing, as far as the next `repair` can make it so. */
  async append(lines: readonly string[]): Promise<void> {
    let [head, text] = [this.#head, ''];
    for (const json of lines) {
      const line = chainLine(head, json);
      text += `${line.text}\n`;
      head = line.head;
    }
    await this.#write(text);
    this.#head = head;
  }

  async #write(text: string): Promise<void> {
    await this.#assertSoleWriter();
    this.#attempted = text;
    await this.#handle.appendFile(text);
    await this.#handle.datasync();
    this.#attempted = '';
    this.#size += text.length;
  }

  /** Takes back what a failed append may have written, and nothing that anybody else has: that stays, and is refused. */
  async repair(): Promise<void> {
    if (this.#attempted !== '') {
      const tail = await this.#beyond(this.#attempted.length);
      if (this.#attempted.startsWith(tail)) await this.#handle.truncate(this.#size);
      this.#attempted = '';
    }
    await this.#assertSoleWriter();
  }

  /** Moves the file aside, named by the time, and goes on in a new one. As before when it fails. */
  async rotate(): Promise<void> {
    const before = (await asidesOf(this.path)).at(-1) ?? '.0';
    // In order also when the clock is set back.
    const aside = `${this.path}.${Math.max(Date.now(), Number(before.slice(before.lastIndexOf('.') + 1)) + 1)}`;
    await rename(this.path, aside);
    let next: FileHandle;
    try {
      next = await openForAppending(this.path);
    } catch (error) {
      await rename(aside, this.path);
      throw error;
    }
    await this.#handle.close();
    this.#handle = next;
    this.#size = 0;
    const tooMany = (await filesNamed(this.path, ASIDE)).slice(0, -MOST_ASIDES);
    await Promise.all(tooMany.map((old) => rm(old, { force: true })));
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  /** What the file holds after what was written here, up to one character more than `length`. */
  async #beyond(length: number): Promise<string> {
    const { buffer, bytesRead } = await this.#handle.read(Buffer.alloc(length + 1), 0, length + 1, this.#size);
    return buffer.toString('latin1', 0, bytesRead);
  }

  async #assertSoleWriter(): Promise<void> {
    const [{ size, ino }, onPath] = await Promise.all([this.#handle.stat(), stat(this.path).catch(() => undefined)]);
    if (onPath?.ino !== ino) {
      throw new AuditError(`${this.path} was moved or removed while in use; put it back, or restart the service`);
    }
    if (size === this.#size) return;
    throw new AuditError(`${this.path} was changed by somebody else; give every service an audit file of its own`);
  }
}

function openForAppending(path: string): Promise<FileHandle> {
  // Not followed when it is a symbolic link: whoever can write to the folder could point it elsewhere.
  return open(path, constants.O_RDWR | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW, MODE);
}

/** An empty file continues the chain of the last rotated one. */
async function tailOf(path: string, size: number): Promise<ChainTail> {
  if (size > 0) return readChainTail(path, size);
  const aside = (await asidesOf(path)).at(-1);
  if (aside === undefined) return { head: FIRST_HEAD, unchained: new UnchainedRun() };
  return readChainTail(aside, (await stat(aside)).size);
}

/** Paths of the files that were moved aside, the oldest first. */
export async function asidesOf(path: string): Promise<readonly string[]> {
  return [...(await filesNamed(path, FORMAT_1_ASIDE)), ...(await filesNamed(path, ASIDE))];
}

async function filesNamed(path: string, suffix: RegExp): Promise<readonly string[]> {
  const prefix = `${basename(path)}.`;
  const names = await readdir(dirname(path));
  const asides = names.filter((name) => name.startsWith(prefix) && suffix.test(name.slice(prefix.length)));
  return asides.toSorted().map((name) => join(dirname(path), name));
}
