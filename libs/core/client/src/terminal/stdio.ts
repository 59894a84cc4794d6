import { once } from 'node:events';
import { closeSync, createWriteStream, fstatSync, openSync } from 'node:fs';
import type { Stats } from 'node:fs';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { Readable, Writable } from 'node:stream';
import { canCloseStdout, isPipe } from '@xylem/platform';

/**
 * Presents standard input and output as one duplex stream whose directions close independently. The end of input is a
 * half-close, and output can be closed while input stays open, which process.stdout does not allow.
 */
export class StdioDuplex extends Duplex {
  readonly #input: Readable;
  readonly #output: Writable;
  #keepsOpenOnError = false;
  #hasWritten = false;
  #minBufferedBytes = 0;

  constructor(input: Readable = process.stdin, output: Writable = openStdout()) {
    super({ allowHalfOpen: true, emitClose: true });
    this.#input = input;
    this.#output = output;
    input.pause();
    input.on('data', (chunk: Buffer) => {
      if (!this.push(chunk) && this.readableLength >= this.#minBufferedBytes) input.pause();
    });
    input.on('end', () => this.push(null));
    for (const stream of [input, output]) stream.on('error', (error: Error) => this.destroy(error));
    output.on('close', () => {
      if (!this.writableFinished) this.destroy(new Error('standard output was closed'));
    });
  }

  /** Whether any data has been written to the output. */
  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** Keeps input and output open if this stream is destroyed with an error. The caller must then call `closeStreams`. */
  keepOpenOnError(): this {
    this.#keepsOpenOnError = true;
    return this;
  }

  /**
   * Adapts the stream to ssh, which never half-closes. Where standard output cannot be closed, the end of the output also
   * ends the input, so that this process exits and ssh notices that the server has closed the connection.
   */
  forSsh(): this {
    if (canCloseStdout()) return this;
    return this.once('finish', () => {
      this.#input.removeAllListeners('data');
      this.push(null);
    });
  }

  /**
   * Buffers as much additional input as a pipe can hold, so that the end of input is detected even while nothing reads
   * this stream.
   */
  readAhead(): void {
    this.#minBufferedBytes = this.readableLength + MAX_PIPE_BYTES;
    this.#input.resume();
  }

  /** Discards further input. Resolves with true when the input ends, or with false after `timeoutMs`. */
  async waitForEndOfInput(timeoutMs: number): Promise<boolean> {
    if (this.#input.readableEnded || this.#input.destroyed) return true;
    const signal = AbortSignal.timeout(timeoutMs);
    await once(this.#input.removeAllListeners('data').resume(), 'end', { signal }).catch(() => undefined);
    return !signal.aborted;
  }

  /** Writes to the output even if this stream has been destroyed; see `keepOpenOnError`. */
  writeAfterError(bytes: Buffer): void {
    this.#output.write(bytes);
  }

  closeStreams(): void {
    this.#input.destroy();
    this.#output.destroy();
  }

  override _read(): void {
    this.#input.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#hasWritten ||= chunk.length > 0;
    this.#output.write(chunk, done);
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#output.end(done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (error === null || !this.#keepsOpenOnError) this.closeStreams();
    done(error);
  }
}

/** The capacity of a pipe (16 pages of up to 64 KiB), plus the buffer of the stream that reads it. */
const MAX_PIPE_BYTES = 1_310_720;
const STDOUT = 1;
const STDERR = 2;

function openStdout(): Writable {
  const kind = statStdout();
  if (kind === undefined || (!isPipe(kind) && !kind.isSocket())) return createWriteStream('', { fd: STDOUT });
  const output = new Socket({ fd: STDOUT, readable: false, writable: true });
  // A socket signals end of output with a half-close. A pipe must be closed, which Node never does for standard output.
  if (isPipe(kind) && canCloseStdout()) output.once('close', closeStdout);
  return output;
}

/** Returns undefined for a Windows handle that can be written but not queried. */
function statStdout(): Stats | undefined {
  try {
    return fstatSync(STDOUT);
  } catch {
    return undefined;
  }
}

/** Reopens descriptor 1 on /dev/null, so that later output cannot reach a file or socket that reuses the number. */
export function closeStdout(): void {
  closeSync(STDOUT);
  openSync('/dev/null', 'w');
}

/** Closes standard error, so that a program that reads it until end of file can continue before this process exits. */
export function closeStderr(): void {
  if (!canCloseStdout()) return;
  closeSync(STDERR);
  openSync('/dev/null', 'w');
}
