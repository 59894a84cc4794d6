/** What the transports of exec and attach have in common: frames that carry the bytes of five named streams. */
import type { Readable } from 'node:stream';
import { readChunk } from '@xylem/http-proxy';

/** In the order of their WebSocket channels. `error` carries the exit status. */
export const STREAM_NAMES = ['stdin', 'stdout', 'stderr', 'error', 'resize'] as const;
export type StreamName = (typeof STREAM_NAMES)[number];

/** The start of a frame. Both its head and its payload are forwarded unchanged. */
export interface Frame {
  /** The bytes that have been read. */
  readonly head: Buffer;
  /** The number of payload bytes that follow. */
  readonly length: number;
  /** Undefined if the frame carries no stream's data. */
  readonly stream?: StreamName | undefined;
  /** Returns the plain form of the payload bytes at an offset. */
  readonly decode?: ((piece: Buffer, offset: number) => Buffer) | undefined;
}

/** The framing of one session. Its methods reject if a frame is invalid, or could be read differently by the peer. */
export interface Framing {
  readClientFrame(input: FrameInput): Promise<Frame>;
  readServerFrame(input: FrameInput): Promise<Frame>;
  /** Returns frames with text for the client, or undefined if it cannot take any on that stream. */
  encode(stream: StreamName, text: string): Buffer | undefined;
}

/** The peer has closed its connection. */
export class InputEndedError extends Error {}

/** Reads given numbers of bytes. Its methods reject with an InputEndedError. */
export class FrameInput {
  readonly #stream: Readable;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(stream: Readable) {
    this.#stream = stream;
  }

  /** Returns at least one byte. */
  async readUpTo(length: number): Promise<Buffer> {
    if (this.#buffered.length === 0) {
      const chunk = await readChunk(this.#stream);
      if (chunk === undefined) throw new InputEndedError();
      this.#buffered = chunk;
    }
    const piece = this.#buffered.subarray(0, length);
    this.#buffered = this.#buffered.subarray(piece.length);
    return piece;
  }

  async read(length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    for (let at = 0; at < length;) at += (await this.readUpTo(length - at)).copy(bytes, at);
    return bytes;
  }
}
