import { once } from 'node:events';
import type { FromBrowser, FromRootProxy } from '@xylem/web';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { now } from '../../../clock.ts';
import type { NodeCredential } from '../../../ssh/node-ssh.ts';

const cells = z.int().min(1).max(1_000);
const password = z.strictObject({ kind: z.literal('password'), password: z.string().max(1_024) });
const key = z.strictObject({ kind: z.literal('key'), key: z.string().max(32_768), passphrase: z.string().max(1_024) });
/** What a person shows to a node, as a browser sends it. */
export const nodeCredentialSchema: z.ZodType<NodeCredential> = z.discriminatedUnion('kind', [password, key]);
const message: z.ZodType<FromBrowser> = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('start'), login: z.string().max(64), columns: cells, rows: cells }),
  password,
  key,
  z.strictObject({ kind: z.literal('size'), columns: cells, rows: cells }),
  z.strictObject({ kind: z.literal('end') }),
  z.strictObject({ kind: z.literal('share'), isShared: z.boolean() }),
  z.strictObject({ kind: z.literal('drawn'), bytes: z.int().min(0) }),
]);

type Answer = Exclude<FromBrowser['kind'], 'size' | 'share' | 'drawn' | 'end'>;
type Of<Kind extends Answer> = Extract<FromBrowser, { readonly kind: Kind }>;

/** A browser draws 5 to 35 MB/s, and xterm.js loses what comes faster. */
const MOST_UNDRAWN_BYTES = 1_048_576;
const FEW_UNDRAWN_BYTES = 262_144;
const LONGEST_DELAY_MS = 10_000;
/** Of a browser that asks and does not read the answers. What is printed is held back long before. */
const MOST_UNREAD_BYTES = 4_194_304;

/** What a shell hears from the browser that shows it. */
export interface ViewerListener {
  typed(bytes: Buffer): void;
  resized(columns: number, rows: number): void;
  /** The browser has drawn most of what was printed, after `print` had said that it is behind. */
  caughtUp(): void;
  gone(): void;
  /** The user lets others watch, or no more. */
  shared(isShared: boolean): void;
  /** The user is done with the shell. */
  closed(): void;
}

/** One browser that shows one terminal. */
export class Viewer {
  readonly #socket: WebSocket;
  readonly #answers = new Map<Answer, (answer: FromBrowser | undefined) => void>();
  #listener: ViewerListener | undefined;
  #undrawn = 0;

  constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.on('message', (data: Buffer, isBinary) => (isBinary ? this.#listener?.typed(data) : this.#hear(data)));
    socket.on('close', () => {
      this.#settle(undefined);
      this.#listener?.gone();
    });
  }

  set listener(listener: ViewerListener | undefined) {
    this.#listener = listener;
  }

  get isOpen(): boolean {
    return this.#socket.readyState === this.#socket.OPEN;
  }

  say(said: FromRootProxy): void {
    if (this.#socket.bufferedAmount > MOST_UNREAD_BYTES) this.#socket.terminate();
    else this.#socket.send(JSON.stringify(said));
  }

  /** The next answer of one of these kinds; undefined when the browser goes away, or takes longer. */
  hears<Kind extends Answer>(kinds: readonly Kind[], withinMs: number): Promise<Of<Kind> | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#settle(undefined), withinMs);
      const settle = (answer: FromBrowser | undefined): void => {
        clearTimeout(timer);
        this.#answers.clear();
        // Only what was asked for gets here.
        resolve(answer as Of<Kind> | undefined);
      };
      for (const kind of kinds) this.#answers.set(kind, settle);
      if (!this.isOpen) settle(undefined);
    });
  }

  /** Milliseconds there and back; undefined when the browser goes away, or answers too late. */
  async delay(): Promise<number | undefined> {
    const sent = now();
    if (!this.isOpen) return undefined;
    this.#socket.ping();
    const answered = once(this.#socket, 'pong', { signal: AbortSignal.timeout(LONGEST_DELAY_MS) });
    return answered.then(
      () => now() - sent,
      () => undefined,
    );
  }

  /** False: the browser is behind; wait for `caughtUp`. */
  print(bytes: Buffer): boolean {
    this.#socket.send(bytes);
    this.#undrawn += bytes.length;
    return this.#undrawn <= MOST_UNDRAWN_BYTES;
  }

  /** Reads no more of what is typed or pasted, or reads on: the node is slow. */
  hold(isHeld: boolean): void {
    if (isHeld) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Says it, and closes. */
  end(last: FromRootProxy): void {
    this.#listener = undefined;
    // Not by `say`, whose bound would discard the output that is still queued.
    if (this.isOpen) this.#socket.send(JSON.stringify(last));
    this.#socket.close();
  }

  #hear(data: Buffer): void {
    const heard = message.safeParse(parse(data));
    if (!heard.success) return this.#socket.close(1_008, 'this is no message of a terminal');
    const said = heard.data;
    switch (said.kind) {
      case 'size':
        return this.#listener?.resized(said.columns, said.rows);
      case 'drawn': {
        const wasBehind = this.#undrawn > FEW_UNDRAWN_BYTES;
        // What has not left yet cannot be drawn, whatever the browser says.
        this.#undrawn = Math.max(this.#socket.bufferedAmount, this.#undrawn - said.bytes);
        if (wasBehind && this.#undrawn <= FEW_UNDRAWN_BYTES) this.#listener?.caughtUp();
        return;
      }
      case 'share':
        return this.#listener?.shared(said.isShared);
      case 'end':
        return this.#listener?.closed();
      default:
        this.#answers.get(said.kind)?.(said);
    }
  }

  #settle(answer: undefined): void {
    const [settle] = this.#answers.values();
    settle?.(answer);
  }
}

function parse(data: Buffer): unknown {
  try {
    return JSON.parse(data.toString('utf8'));
  } catch {
    return undefined;
  }
}
