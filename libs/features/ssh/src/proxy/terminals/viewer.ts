import { once } from 'node:events';
import { parseJson } from '@xylem/base';
import type { TerminalClientMessage, TerminalServerMessage } from './messages.ts';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { now } from '@xylem/proxy/clock';
import type { NodeCredential } from '../../index.ts';

const cells = z.int().min(1).max(1_000);
const password = z.strictObject({ kind: z.literal('password'), password: z.string().max(1_024) });
const key = z.strictObject({ kind: z.literal('key'), key: z.string().max(32_768), passphrase: z.string().max(1_024) });
/** Validates the password or key that a browser sends for a node. */
export const nodeCredentialSchema: z.ZodType<NodeCredential> = z.discriminatedUnion('kind', [password, key]);
/** Validates a browser's answers to a node's prompts. */
export const nodeAnswersSchema: z.ZodType<string[]> = z.array(z.string().max(1_024)).max(32);
const message: z.ZodType<TerminalClientMessage> = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('start'), login: z.string().max(64), columns: cells, rows: cells }),
  password,
  key,
  z.strictObject({ kind: z.literal('answers'), answers: nodeAnswersSchema }),
  z.strictObject({ kind: z.literal('size'), columns: cells, rows: cells }),
  z.strictObject({ kind: z.literal('end') }),
  z.strictObject({ kind: z.literal('share'), isShared: z.boolean() }),
  z.strictObject({ kind: z.literal('drawn'), bytes: z.int().min(0) }),
]);

type Answer = Exclude<TerminalClientMessage['kind'], 'size' | 'share' | 'drawn' | 'end'>;
type Of<Kind extends Answer> = Extract<TerminalClientMessage, { readonly kind: Kind }>;

/**
 * Maximum output that the browser has not rendered yet. Browsers render 5 to 35 MB/s, and xterm.js drops output that
 * arrives faster.
 */
const MAX_UNDRAWN_BYTES = 1_048_576;
const RESUME_UNDRAWN_BYTES = 262_144;
const PING_TIMEOUT_MS = 10_000;
/**
 * Send buffer limit for a browser that has stopped reading. Shell output is paused long before this limit is reached.
 */
const MAX_UNREAD_BYTES = 4_194_304;

export interface ViewerListener {
  typed(bytes: Buffer): void;
  resized(columns: number, rows: number): void;
  /** The browser has rendered most of the backlog after `print` returned false. */
  caughtUp(): void;
  gone(): void;
  shared(isShared: boolean): void;
  /** The user closed the terminal. */
  closed(): void;
}

/** The WebSocket connection of one browser to one terminal. */
export class Viewer {
  /** Resolves when the browser's connection has closed. */
  readonly closed: Promise<void>;
  readonly #socket: WebSocket;
  readonly #answers = new Map<Answer, (answer: TerminalClientMessage | undefined) => void>();
  #listener: ViewerListener | undefined;
  #undrawn = 0;

  constructor(socket: WebSocket) {
    this.#socket = socket;
    this.closed = new Promise((resolve) =>
      socket.readyState === socket.CLOSED ? resolve() : socket.once('close', () => resolve()),
    );
    socket.on('message', (data: Buffer, isBinary) => (isBinary ? this.#listener?.typed(data) : this.#onMessage(data)));
    socket.on('close', () => this.#settle(undefined));
  }

  /** The browser may have disconnected during the login, before there was a listener to notify. */
  set listener(listener: ViewerListener) {
    this.#listener = listener;
    void this.closed.then(() => this.#listener === listener && listener.gone());
  }

  get isOpen(): boolean {
    return this.#socket.readyState === this.#socket.OPEN;
  }

  send(control: TerminalServerMessage): void {
    if (this.#socket.bufferedAmount > MAX_UNREAD_BYTES) this.#socket.terminate();
    else this.#socket.send(JSON.stringify(control));
  }

  /** Resolves to the next message of one of these kinds, or to undefined on disconnect or timeout. */
  receive<Kind extends Answer>(kinds: readonly Kind[], withinMs: number): Promise<Of<Kind> | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#settle(undefined), withinMs);
      const settle = (answer: TerminalClientMessage | undefined): void => {
        clearTimeout(timer);
        this.#answers.clear();
        // Only messages of the requested kinds reach this point.
        resolve(answer as Of<Kind> | undefined);
      };
      for (const kind of kinds) this.#answers.set(kind, settle);
      if (!this.isOpen) settle(undefined);
    });
  }

  /** Measures the round-trip time in milliseconds. Resolves to undefined on disconnect or timeout. */
  async delay(): Promise<number | undefined> {
    const sent = now();
    if (!this.isOpen) return undefined;
    this.#socket.ping();
    const answered = once(this.#socket, 'pong', { signal: AbortSignal.timeout(PING_TIMEOUT_MS) });
    return answered.then(
      () => now() - sent,
      () => undefined,
    );
  }

  /** Sends output. Returns false if the browser has fallen behind, in which case the caller waits for `caughtUp`. */
  print(bytes: Buffer): boolean {
    this.#socket.send(bytes);
    this.#undrawn += bytes.length;
    return this.#undrawn <= MAX_UNDRAWN_BYTES;
  }

  /** Pauses or resumes reading input, to apply backpressure from the node. */
  hold(isHeld: boolean): void {
    if (isHeld) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Sends a final message, then closes the socket. */
  end(last: TerminalServerMessage): void {
    this.#listener = undefined;
    // Bypass `send`, whose buffer limit would discard the output that is still queued.
    if (this.isOpen) this.#socket.send(JSON.stringify(last));
    this.#socket.close();
  }

  /** Like `end`, but also notifies the shell that the viewer has left. Use it for a viewer that is still attached. */
  evict(last: TerminalServerMessage): void {
    const listener = this.#listener;
    this.end(last);
    listener?.gone();
  }

  #onMessage(data: Buffer): void {
    const received = message.safeParse(parseJson(data.toString()));
    if (!received.success) return this.#socket.close(1_008, 'invalid terminal message');
    const control = received.data;
    switch (control.kind) {
      case 'size':
        return this.#listener?.resized(control.columns, control.rows);
      case 'drawn': {
        const wasBehind = this.#undrawn > RESUME_UNDRAWN_BYTES;
        // Bytes still in the send buffer cannot have been rendered, whatever the browser reports.
        this.#undrawn = Math.max(this.#socket.bufferedAmount, this.#undrawn - control.bytes);
        if (wasBehind && this.#undrawn <= RESUME_UNDRAWN_BYTES) this.#listener?.caughtUp();
        return;
      }
      case 'share':
        return this.#listener?.shared(control.isShared);
      case 'end':
        return this.#listener?.closed();
      default:
        this.#answers.get(control.kind)?.(control);
    }
  }

  #settle(answer: undefined): void {
    const [settle] = this.#answers.values();
    settle?.(answer);
  }
}
