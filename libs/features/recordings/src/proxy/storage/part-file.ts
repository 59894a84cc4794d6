import type { FileHandle } from 'node:fs/promises';
import { errorMessage } from '@xylem/base';
import { now } from '@xylem/proxy/clock';
import { endsRecording } from '../../index.ts';
import { onDisk } from './disk.ts';
import type { RecordingExtent } from './search-index.ts';

export interface PartFileDeps {
  readonly file: Pick<FileHandle, 'appendFile' | 'datasync' | 'stat' | 'truncate' | 'close'>;
  /** Syncs the directory that holds the file. */
  readonly syncName: () => Promise<void>;
  /** Reserves storage for more bytes. Rejects if none is available. */
  readonly reserve: (bytes: number) => Promise<void>;
  /** Called when a write fails, with the number of reserved bytes that it did not use. */
  readonly onWriteFailed: (detail: string, unusedBytes: number) => void;
  /** Called when the file is complete. */
  readonly onClosed?: () => void;
}

/** An asciicast v2 file that holds segments of one recording. Lines that arrive during a write share the next sync. */
export class PartFile {
  /** Resolves to a user-facing message if writing fails. */
  readonly failed: Promise<string>;
  /** Whether the file has the last segment of its recording. */
  hasEnd = false;
  readonly #fail: (detail: string) => void;
  readonly #deps: PartFileDeps;
  readonly #startedAt = now();
  #appendedAt = this.#startedAt;
  #waiting = '';
  /** Bytes written to the file, always ending at a line boundary. */
  #written = 0;
  /** The last write that is in progress or queued. Never rejects. */
  #writing = Promise.resolve();
  /** Set when the file has ended or writing has failed. */
  #endedAt: number | undefined;
  #failure: Error | undefined;
  #isClosed = false;

  /** @param header First line of the file. */
  constructor(deps: PartFileDeps, header: object) {
    this.#deps = deps;
    ({ promise: this.failed, resolve: this.#fail } = Promise.withResolvers<string>());
    this.append(`${JSON.stringify(header)}\n`);
  }

  get isRunning(): boolean {
    return this.#endedAt === undefined;
  }

  get durationMs(): number {
    return (this.#endedAt ?? now()) - this.#startedAt;
  }

  /** The time from the start to the latest line. */
  get activeMs(): number {
    return this.#appendedAt - this.#startedAt;
  }

  get extent(): RecordingExtent {
    return { bytes: this.#written, isClosed: this.#isClosed };
  }

  /** Resolves when everything so far would survive a power failure, or to the error if writing has failed. */
  async drained(): Promise<Error | undefined> {
    await this.#writing;
    return this.#failure;
  }

  /** Appends whole event lines unchanged, because they are signed. The caller must bound what is not `drained`. */
  append(lines: string): void {
    if (!this.isRunning) return;
    if (this.#waiting === '') this.#queueWrite();
    this.#waiting += lines;
    this.#appendedAt = now();
  }

  /** Resolves when the file is complete. Never rejects. */
  async end(): Promise<void> {
    this.#endedAt ??= now();
    await this.#writing;
    await onDisk(this.#deps.file.close()).catch(() => undefined);
    this.#isClosed = true;
    this.#deps.onClosed?.();
  }

  #queueWrite(): void {
    this.#writing = this.#writing
      .then(() => this.#write())
      .catch((error: unknown) => {
        this.#endedAt = now();
        this.#waiting = '';
        const detail = errorMessage(error);
        this.#failure = new Error(detail, { cause: error });
        this.#fail(`This session must be recorded, but recording failed: ${detail}.`);
      });
  }

  async #write(): Promise<void> {
    if (this.#waiting === '') return;
    const lines = Buffer.from(this.#waiting);
    this.#waiting = '';
    await this.#deps.reserve(lines.length);
    const end = this.#written + lines.length;
    await onDisk(this.#append(lines)).catch((error: unknown) => {
      this.#deps.onWriteFailed(errorMessage(error), end - this.#written);
      throw error;
    });
  }

  async #append(lines: Buffer): Promise<void> {
    const { file, syncName } = this.#deps;
    try {
      await file.appendFile(lines);
      await Promise.all([file.datasync(), this.#written === 0 ? syncName() : Promise.resolve()]);
      this.#written += lines.length;
      this.hasEnd = endsRecording(lines);
    } catch (error) {
      // Keep the lines that fitted, and remove a partially written one.
      const fitted = lines.subarray(0, Math.max(0, (await file.stat()).size - this.#written));
      this.#written += fitted.lastIndexOf('\n') + 1;
      await file.truncate(this.#written);
      throw error;
    }
  }
}
