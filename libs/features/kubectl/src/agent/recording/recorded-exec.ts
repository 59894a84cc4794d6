import type { Duplex } from 'node:stream';
import { createStreamPair } from '@xylem/agent/nodes/stream-pair';
import { errorMessage } from '@xylem/base';
import { writeChunk } from '@xylem/http-proxy';
import type { SessionRecording } from '@xylem/recordings';
import { FrameInput, InputEndedError } from './frames.ts';
import type { Frame, Framing } from './frames.ts';
import type { SessionRequest } from './request.ts';
import { SpdyFraming } from './spdy.ts';
import { SessionTranscript } from './transcript.ts';
import { WebSocketFraming } from './websocket.ts';

const NOTICE = 'xylem: this session is recorded';
/**
 * Time allowed for the API server to close after the client has closed. Also the time allowed for the client to read
 * why the session was closed.
 */
const LINGER_MS = 5_000;

/**
 * Relays an exec or attach unchanged, except for a notice to the user. Data is forwarded only after it has been
 * recorded.
 */
export class RecordedExec {
  /** Resolves when the recording has been ended. */
  readonly closed: Promise<void>;
  readonly #onClosed: () => void;
  readonly #report: (detail: string) => void;
  readonly #recording: SessionRecording;
  readonly #transcript: SessionTranscript;
  readonly #framing: Framing;
  readonly #hasTerminal: boolean;
  #peers: { readonly client: Duplex; readonly upstream: Duplex } | undefined;
  #isNoticeDue: boolean;
  /** Whether the client has received a part of a frame, so that no other frame can be sent. */
  #isInFrame = false;
  #isClosed = false;

  /** @param report Logs why the session cannot be recorded. */
  constructor(recording: SessionRecording, request: SessionRequest, report: (detail: string) => void) {
    this.#report = report;
    ({ promise: this.closed, resolve: this.#onClosed } = Promise.withResolvers<void>());
    this.#recording = recording;
    this.#transcript = new SessionTranscript(recording, request);
    this.#framing = request.transport === 'spdy' ? new SpdyFraming() : new WebSocketFraming();
    this.#hasTerminal = request.channel === 'terminal';
    // Without a terminal, show the recording notice only to kubectl. Client libraries assume that a file copy has
    // failed if anything arrives on standard error.
    this.#isNoticeDue = this.#hasTerminal || request.isKubectl;
    void recording.failed.then((detail) => this.close(detail));
  }

  get hasStarted(): boolean {
    return this.#peers !== undefined;
  }

  /**
   * Takes over the connection to the API server, and returns the stream to pipe the client's connection to. Throws if
   * the session is closed.
   */
  relay(upstream: Duplex): Duplex {
    if (this.#isClosed) throw new Error('the session was closed before it started');
    const [client, far] = createStreamPair();
    this.#peers = { client, upstream };
    upstream.on('error', () => undefined);
    client.once('close', () => this.close());
    void this.#copy(client, upstream, true).then(() => {
      upstream.end();
      setTimeout(() => this.close(), LINGER_MS).unref();
    });
    void this.#copy(upstream, client, false).then(() => this.close());
    return far;
  }

  /** Shows a line in the session's terminal, if it has one and no frame is half sent. */
  notify(text: string): void {
    if (!this.#hasTerminal || this.#isInFrame || this.#isClosed) return;
    this.#peers?.client.write(this.#framing.encode('stdout', `\r\nxylem: ${text}\r\n`) ?? '');
  }

  /**
   * Ends the session and its recording. `cause` is recorded, and also sent to the client unless a frame is half sent.
   */
  close(cause?: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#transcript.end(cause);
    this.#onClosed();
    if (this.#peers === undefined) return;
    const { client, upstream } = this.#peers;
    upstream.destroy();
    if (cause !== undefined && !this.#isInFrame) {
      const status = JSON.stringify({ metadata: {}, status: 'Failure', message: `xylem: ${cause}` });
      client.write(this.#framing.encode('error', status) ?? '');
    }
    client.end(() => setTimeout(() => client.destroy(), LINGER_MS).unref());
  }

  /** Resolves when `from` has ended or the session is closed. */
  async #copy(from: Duplex, to: Duplex, isClient: boolean): Promise<void> {
    const input = new FrameInput(from);
    try {
      while (!this.#isClosed) {
        const frame = await (isClient ? this.#framing.readClientFrame(input) : this.#framing.readServerFrame(input));
        await this.#copyFrame(frame, input, to, isClient);
      }
    } catch (error) {
      if (!(error instanceof InputEndedError) && !this.#isClosed) {
        const cause = `this session cannot be recorded: ${errorMessage(error)}`;
        this.#report(cause);
        this.close(cause);
      }
    }
    // Discard the client's remaining bytes, because its connection cannot close until they are read.
    if (isClient) from.resume();
  }

  async #copyFrame(frame: Frame, input: FrameInput, to: Duplex, isClient: boolean): Promise<void> {
    const { stream, length, decode } = frame;
    let head: Buffer | undefined = frame.head;
    for (let offset = 0; head !== undefined || offset < length; head = undefined) {
      const piece = length === 0 ? Buffer.alloc(0) : await input.readUpTo(length - offset);
      const failure = stream !== undefined && this.#recording.needsDrain && (await this.#recording.ready());
      // A failure closes the session through `recording.failed`.
      if (this.#isClosed || failure instanceof Error) throw new InputEndedError();
      if (stream !== undefined && piece.length > 0) {
        if (isClient) this.#transcript.fromClient(stream, decode?.(piece, offset) ?? piece);
        else this.#transcript.fromServer(stream, piece);
        if (!isClient) this.#sendNotice(to);
      }
      offset += piece.length;
      if (!isClient) this.#isInFrame = offset < length;
      if (!(await writeChunk(to, head === undefined ? piece : Buffer.concat([head, piece]))))
        throw new InputEndedError();
    }
  }

  /**
   * Sends the recording notice once. It is delayed until the first output or exit status, because kubectl drops data
   * that arrives before kubectl has set up its streams.
   */
  #sendNotice(client: Duplex): void {
    if (!this.#isNoticeDue) return;
    this.#isNoticeDue = false;
    const [stream, end] = this.#hasTerminal ? (['stdout', '\r\n'] as const) : (['stderr', '\n'] as const);
    client.write(this.#framing.encode(stream, NOTICE + end) ?? '');
  }
}
