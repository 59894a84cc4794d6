import { signal } from '@preact/signals';
import { nextBackoffMs } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { askForSecondFactor, needsSecondFactor, sessionUrl } from '../session.ts';
import type { TerminalClientMessage, TerminalServerMessage, NodeChallenge } from '@xylem/ssh/proxy/terminals/messages';
import type { TerminalView } from './terminal-view.ts';

export type NodeCredentials = Extract<TerminalClientMessage, { readonly kind: 'password' | 'key' }>;

export type Phase =
  /** Waiting for the user to enter an account and credentials. */
  | { readonly kind: 'asking'; readonly problem: string; readonly banner?: string | undefined }
  /** Waiting for the user to answer the node's prompts. */
  | { readonly kind: 'challenge'; readonly challenge: NodeChallenge; readonly banner: string }
  | { readonly kind: 'connecting' }
  | { readonly kind: 'open' }
  /** The connection to the root proxy was lost. The shell keeps running while the tab reconnects. */
  | { readonly kind: 'lost' }
  | { readonly kind: 'moved' }
  | { readonly kind: 'ended'; readonly detail: string; readonly explanation?: Explanation | undefined };

/** Identifies a detached session on its root proxy. */
export interface SessionLocation {
  readonly proxy: string;
  readonly id: string;
  readonly isRecorded: boolean;
  /** The accounts that the policy granted when the session opened. */
  readonly logins?: readonly string[];
}

const RETRY = { minMs: 300, maxMs: 10_000 };
/** Output is acknowledged in batches of this size, to limit the number of messages. */
const DRAWN_STEP_BYTES = 65_536;
/** Long pastes are sent in chunks, at the rate that the node accepts them. */
const CHUNK_BYTES = 16_384;
const MAX_BUFFERED_BYTES = 262_144;
const POLL_INTERVAL_MS = 20;

/** Returns a function that counts rendered bytes and acknowledges them in batches. */
export function createOutputAcknowledger(send: (message: TerminalClientMessage) => void): (bytes: number) => void {
  let drawn = 0;
  return (bytes) => {
    drawn += bytes;
    if (drawn < DRAWN_STEP_BYTES) return;
    send({ kind: 'drawn', bytes: drawn });
    drawn = 0;
  };
}

type ProxyMessage<Kind extends TerminalServerMessage['kind']> = Omit<
  Extract<TerminalServerMessage, { readonly kind: Kind }>,
  'kind'
>;

/** One terminal tab: its view and its WebSocket. */
export class Tab {
  readonly address: string;
  readonly phase = signal<Phase>({ kind: 'asking', problem: '' });
  readonly title = signal('');
  readonly place = signal<SessionLocation | undefined>(undefined);
  readonly delay = signal<ProxyMessage<'delay'> | undefined>(undefined);
  readonly sharing = signal<ProxyMessage<'shared'>>({ code: '', watchers: [] });
  readonly expiring = signal<ProxyMessage<'expiring'>['end']>(undefined);
  /** True if the session was opened before a reload or in another browser. */
  readonly isFound: boolean;
  login: string;
  #credentials: NodeCredentials | undefined;
  #socket: WebSocket | undefined;
  #view: TerminalView | undefined;
  #drawn = createOutputAcknowledger((drawn) => this.#send(drawn));
  #retryMs = RETRY.minMs;
  #isClosed = false;
  #sendQueue = Promise.resolve();

  /** @param place The existing session to attach to. Undefined starts a new one. */
  constructor(address: string, login: string, place?: SessionLocation) {
    this.address = address;
    this.login = login;
    this.place.value = place;
    this.isFound = place !== undefined;
    if (place !== undefined) this.phase.value = { kind: 'moved' };
  }

  /** Opens the session. `credentials` is needed if the node does not accept certificates. */
  async connect(login = this.login, credentials?: NodeCredentials): Promise<void> {
    const isContinued = this.phase.value.kind === 'asking' && this.#socket !== undefined && login === this.login;
    this.#finish({ kind: 'connecting' }, isContinued);
    if (isContinued && credentials !== undefined) return this.#send(credentials);
    this.login = login;
    this.#credentials = credentials;
    await this.#start(`/terminals/open/${this.address}`);
  }

  /** Answers the node's current prompts. */
  answer(answers: readonly string[]): void {
    this.phase.value = { kind: 'connecting' };
    this.#send({ kind: 'answers', answers });
  }

  /** Attaches the session to this tab, detaching it from any other window. */
  async resume(): Promise<void> {
    const place = this.place.value;
    if (place !== undefined) await this.#start(`/at/${place.proxy}/terminals/resume/${place.id}`);
  }

  /** Starts a new session after the previous one has exited. */
  again(): void {
    this.place.value = undefined;
    void this.connect();
  }

  /** Undefined until the session has started. */
  get view(): TerminalView | undefined {
    return this.#view;
  }

  attach(element: HTMLElement): void {
    this.#view?.attach(element);
  }

  /** Starts or stops sharing the session with viewers. */
  share(isShared: boolean): void {
    this.#send({ kind: 'share', isShared });
  }

  /** Terminates the session, if there is one. A disconnected tab does so as soon as it has reconnected. */
  close(): void {
    this.#isClosed = true;
    if (this.phase.value.kind === 'lost') return;
    const socket = this.#socket;
    this.#socket = undefined;
    if (this.phase.value.kind === 'open') socket?.send(JSON.stringify({ kind: 'end' } satisfies TerminalClientMessage));
    socket?.close();
    this.#view?.close();
  }

  async #start(path: string): Promise<void> {
    if (this.phase.value.kind !== 'lost') this.phase.value = { kind: 'connecting' };
    this.#view ??= await this.#createView();
    const socket = new WebSocket(sessionUrl(path));
    this.#socket = socket;
    socket.binaryType = 'arraybuffer';
    socket.onopen = () =>
      this.#send({ kind: 'start', login: this.login, ...(this.#view?.size ?? { columns: 80, rows: 24 }) });
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer | string>) => {
      if (typeof data === 'string') this.#receive(JSON.parse(data) as TerminalServerMessage);
      else this.#draw(new Uint8Array(data));
    };
    socket.onclose = ({ reason }) => {
      if (this.#socket === socket) this.#lost(reason);
    };
  }

  async #createView(): Promise<TerminalView> {
    const loaded = await import('./terminal-view.ts');
    return new loaded.TerminalView({
      typed: (text) => this.#type(text),
      resized: (columns, rows) => this.#send({ kind: 'size', columns, rows }),
      titled: (title) => (this.title.value = title),
    });
  }

  #receive(message: TerminalServerMessage): void {
    switch (message.kind) {
      case 'login': {
        const credentials = this.#credentials;
        this.#credentials = undefined;
        if (credentials !== undefined) return this.#send(credentials);
        if (message.login !== '') this.login = message.login;
        this.#finish({ kind: 'asking', problem: message.problem, banner: message.banner }, message.isContinued);
        return;
      }
      case 'challenge':
        this.phase.value = message;
        return;
      case 'open':
        this.phase.value = { kind: 'open' };
        if (this.#isClosed) return this.close();
        this.#credentials = undefined;
        this.#retryMs = RETRY.minMs;
        this.#drawn = createOutputAcknowledger((drawn) => this.#send(drawn));
        this.#view?.clear();
        this.expiring.value = undefined;
        this.place.value = message;
        this.login = message.login;
        return;
      case 'ended':
        if (needsSecondFactor(message.code)) return this.#verifyAndRetry();
        return this.#finish({ kind: 'ended', detail: message.detail, explanation: message.explanation });
      case 'delay':
        this.delay.value = message;
        return;
      case 'shared':
        this.sharing.value = message;
        return;
      case 'expiring':
        this.expiring.value = message.end;
        return;
      case 'watching':
        // Only viewers receive this message.
        return;
      case 'moved':
        return this.#finish({ kind: 'moved' });
    }
  }

  #verifyAndRetry(): void {
    this.#finish({ kind: 'connecting' });
    askForSecondFactor().then(
      () => (this.place.value === undefined ? this.connect() : this.resume()),
      (error: Error) => this.#finish({ kind: 'ended', detail: error.message }),
    );
  }

  /** Switches the tab to `phase`. Closes the WebSocket unless a multi-step login still needs it. */
  #finish(phase: Phase, isContinued = false): void {
    this.phase.value = phase;
    if (isContinued) return;
    const socket = this.#socket;
    this.#socket = undefined;
    socket?.close();
  }

  #lost(reason: string): void {
    this.#socket = undefined;
    if (this.place.value === undefined) {
      this.phase.value = {
        kind: 'asking',
        problem: reason === '' ? 'The connection to the root proxy was lost. Try again.' : reason,
      };
      return;
    }
    this.phase.value = { kind: 'lost' };
    setTimeout(() => void this.resume(), this.#retryMs);
    this.#retryMs = nextBackoffMs(this.#retryMs, RETRY);
  }

  #send(message: TerminalClientMessage): void {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }

  #draw(bytes: Uint8Array): void {
    this.#view?.write(bytes, () => this.#drawn(bytes.length));
  }

  #type(text: string): void {
    const bytes = new TextEncoder().encode(text);
    this.#sendQueue = this.#sendQueue.then(async () => {
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        const socket = this.#socket;
        while (
          socket !== undefined &&
          socket.readyState === WebSocket.OPEN &&
          socket.bufferedAmount > MAX_BUFFERED_BYTES
        ) {
          await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
        }
        if (socket?.readyState !== WebSocket.OPEN) return;
        socket.send(bytes.subarray(at, at + CHUNK_BYTES));
      }
    });
  }
}
