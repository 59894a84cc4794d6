import { constants, unlinkSync } from 'node:fs';
import { open, rename, rm } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { syncDirectoryAsync } from '@xylem/platform';

export interface JournalFileDeps {
  readonly path: string;
  /** Returns the lines that replace everything that was appended so far. If there are none, the file is deleted. */
  readonly snapshot: () => string;
  readonly onProblem: (detail: string) => void;
}

/** The file is rewritten after it has grown by this much. */
const GROWTH_BYTES = 8 * 1_048_576;
/** The file is extended with zeros in steps, because a write that changes its size takes three times as long. */
const PADDING_BYTES = { first: 16_384, most: 1_048_576 } as const;
const WRITE_TIMEOUT_MS = 5_000;
const RETRY_MS = 5_000;
const { O_CREAT, O_TRUNC, O_WRONLY, O_DSYNC } = constants;
/** Windows has no O_DSYNC. */
const IS_WINDOWS = process.platform === 'win32';

/** A file of lines with group commit: one write is in progress at a time, and takes every line that has waited for it. */
export class JournalFile {
  #deps: JournalFileDeps;
  #file: FileHandle | undefined;
  /** Where its lines end, and where the zeros after them do. */
  #offset = 0;
  #size = 0;
  #grownBytes = 0;
  #pending = '';
  #next: PromiseWithResolvers<boolean> | undefined;
  #isWriting = false;
  /** Set while the disk fails. */
  #retryAt: number | undefined;

  constructor(deps: JournalFileDeps) {
    this.#deps = deps;
  }

  get isFailing(): boolean {
    return this.#retryAt !== undefined;
  }

  /** The line is written with the next commit. */
  append(line: string): void {
    if (this.#grownBytes + this.#pending.length <= GROWTH_BYTES) this.#pending += line;
    else this.#grownBytes = Infinity;
  }

  /** Resolves to whether every line so far is on the disk. Never rejects. */
  commit(): Promise<boolean> {
    if (this.#retryAt !== undefined && performance.now() < this.#retryAt) return Promise.resolve(false);
    const { promise } = (this.#next ??= Promise.withResolvers());
    if (!this.#isWriting) void this.#writeAll();
    return promise;
  }

  /** Commits, and removes the lines that are no longer needed. */
  compact(): Promise<boolean> {
    this.#grownBytes = Infinity;
    return this.commit();
  }

  /** Deletes the file of a failing disk. It is synchronous, so that it cannot hit the file of the next attempt. */
  discard(): void {
    try {
      if (!this.#isWriting) unlinkSync(this.#deps.path);
    } catch {
      // It is gone already, or the disk is read-only.
    }
  }

  async move(path: string): Promise<void> {
    const old = this.#deps.path;
    this.#deps = { ...this.#deps, path };
    // A write that is in progress may still create the old file.
    await ((await this.compact()) ? rm(old) : rename(old, path)).catch(() => undefined);
    // If a power failure brought the old file back, its recordings would get a second end.
    await syncDirectoryAsync(dirname(old)).catch(() => undefined);
  }

  async close(): Promise<void> {
    if (await this.compact()) await this.#release();
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true;
    // The statements that arrive in the same turn of the event loop share a write.
    await nextTurn();
    for (let batch = this.#next; batch !== undefined; batch = this.#next) {
      const { resolve } = batch;
      this.#next = undefined;
      const fail = (cause: unknown, retryMs: number): void => {
        if (!this.isFailing)
          this.#deps.onProblem(
            `cannot write ${this.#deps.path}, so each statement waits for a root proxy: ${errorMessage(cause)}`,
          );
        [this.#retryAt, this.#grownBytes] = [performance.now() + retryMs, Infinity];
        resolve(false);
        this.#next?.resolve(false);
        this.#next = undefined;
      };
      const timer = setTimeout(fail, WRITE_TIMEOUT_MS, 'the write timed out', Infinity);
      try {
        await this.#write();
        this.#retryAt = undefined;
        resolve(true);
      } catch (error) {
        await this.#release();
        await rm(`${this.#deps.path}.new`, { force: true }).catch(() => undefined);
        fail(error, RETRY_MS);
      }
      clearTimeout(timer);
    }
    this.#isWriting = false;
  }

  async #write(): Promise<void> {
    const { path, snapshot } = this.#deps;
    const added = this.#pending;
    this.#pending = '';
    if (this.#file !== undefined && this.#grownBytes < GROWTH_BYTES) {
      this.#grownBytes += added.length;
      return this.#writeDurably(this.#file, added);
    }
    const lines = snapshot();
    this.#grownBytes = 0;
    await this.#release();
    if (lines === '') await rm(path, { force: true });
    else {
      this.#file = await open(`${path}.new`, O_CREAT | O_TRUNC | O_WRONLY | O_DSYNC, 0o600);
      this.#offset = this.#size = 0;
      await this.#writeDurably(this.#file, lines);
      await rename(`${path}.new`, path);
    }
    await syncDirectoryAsync(dirname(path));
  }

  async #writeDurably(file: FileHandle, lines: string): Promise<void> {
    let bytes = Buffer.from(lines);
    const start = this.#offset;
    this.#offset += bytes.length;
    if (this.#offset > this.#size) {
      this.#size = this.#offset + Math.min(PADDING_BYTES.first + start, PADDING_BYTES.most);
      bytes = Buffer.concat([bytes], this.#size - start);
    }
    for (let done = 0; done < bytes.length;)
      done += (await file.write(bytes, done, bytes.length - done, start + done)).bytesWritten;
    if (IS_WINDOWS) await file.datasync();
  }

  async #release(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.close().catch(() => undefined);
  }
}
