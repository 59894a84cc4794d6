/** What the run observes of a step, and the open connections that it keeps checking. */
import { randomUUID } from 'node:crypto';
import type { Duplex } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import { escapeUnprintable } from '@xylem/base';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const KEPT_CHARACTERS = 16_384;

export interface Channel {
  /** Whether the connection still carries data. */
  isOpen(): Promise<boolean>;
  /** Replaces `isOpen` while the connection must close, if sending data would change what is being tested. */
  hasEnded?(): boolean;
  close(): void;
}

export type Observation =
  | { readonly kind: 'allowed'; readonly detail?: string | undefined; readonly channel?: Channel }
  | { readonly kind: 'refused'; readonly why: string }
  /** The outcome depends on how long the run has taken, which the oracle does not know. */
  | { readonly kind: 'inconclusive' };

export const ALLOWED: Observation = { kind: 'allowed' };

export function refused(why: string): Observation {
  return { kind: 'refused', why: escapeUnprintable(why.trim().slice(-400)) };
}

/** An action was refused for good. */
export class Refusal extends Error {}

/** The text that has arrived on a connection. */
export class Transcript {
  text = '';
  /** Why the connection ended, once it has. */
  ending: string | undefined;
  readonly #waiters = new Set<() => void>();

  static of(stream: Duplex): Transcript {
    const transcript = new Transcript();
    stream.on('data', (chunk: Buffer) => transcript.add(chunk));
    stream.on('error', (error) => transcript.end(error.message));
    for (const event of ['end', 'close']) stream.once(event, () => transcript.end('the connection was closed'));
    return transcript;
  }

  add(chunk: Buffer | string): void {
    this.text = `${this.text}${chunk.toString('latin1')}`.slice(-KEPT_CHARACTERS);
    for (const waiter of this.#waiters) waiter();
  }

  end(why: string): void {
    this.ending ??= why;
    this.add('');
  }

  /** Resolves with the match, or with undefined if the connection ends without one. Rejects at the deadline. */
  async find(pattern: RegExp): Promise<RegExpExecArray | undefined> {
    const { promise, resolve, reject } = Promise.withResolvers<RegExpExecArray | undefined>();
    const waiter = (): void => {
      const found = pattern.exec(this.text) ?? undefined;
      if (found !== undefined || this.ending !== undefined) resolve(found);
    };
    const late = (): void => reject(new Error(`neither ${pattern.source} nor an end arrived after: ${this.text}`));
    const timer = setTimeout(late, WAIT_MS);
    this.#waiters.add(waiter);
    waiter();
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
      this.#waiters.delete(waiter);
    }
  }

  /** Rejects at the deadline. */
  async awaitEnd(): Promise<void> {
    await this.find(/(?!)/);
  }

  /** Whether text that is sent with `write` arrives here. */
  async echoes(write: (text: string) => void): Promise<boolean> {
    if (this.ending !== undefined) return false;
    const token = randomUUID();
    write(`${token}\n`);
    return (await this.find(new RegExp(token))) !== undefined;
  }
}

export interface Conversation {
  readonly transcript: Transcript;
  readonly write: (data: string | Buffer) => void;
  readonly close: () => void;
}

/**
 * Waits for a node's greeting. Every service starts with `hello <detail>;` and then echoes, except an SSH server, whose
 * connection can only be watched for its end.
 */
export async function awaitGreeting({ transcript, write, close }: Conversation): Promise<Observation> {
  const found = await transcript.find(/hello ([^;]*);|SSH-2\.0-/).catch((error: unknown) => {
    close();
    throw error;
  });
  if (found === undefined) {
    close();
    return refused(`${transcript.text} ${transcript.ending}`);
  }
  const [, detail] = found;
  const isOpen = async (): Promise<boolean> =>
    detail === undefined ? transcript.ending === undefined : transcript.echoes(write);
  return { kind: 'allowed', detail, channel: { isOpen, close } };
}

/** Sends `preamble` on a stream, and waits for the node's greeting. */
export function greetOn(stream: Duplex, preamble: string | Buffer = ''): Promise<Observation> {
  const transcript = Transcript.of(stream);
  if (preamble.length > 0) stream.write(preamble);
  return awaitGreeting({ transcript, write: (text) => void stream.write(text), close: () => void stream.destroy() });
}

/** The address that every `--source` names. */
export const HOME_ADDRESS = '127.0.0.2';

export interface HttpVisit {
  readonly localAddress?: string | undefined;
  /** If present, the client uses TLS with these options. */
  readonly tls?: ConnectionOptions | undefined;
  /** Bypasses the site proxy. */
  readonly isAtServer?: true;
  readonly forwardedFor?: string | undefined;
  /** The second path of a WebDAV request. */
  readonly destination?: string;
  readonly url?: string;
  readonly host: string;
  /** A whole header line. */
  readonly authorization?: string;
  readonly isKept: boolean;
}

/** Sends an HTTP request to a node that greets in the response, and switches to echoing if `isKept`. */
export function greetOverHttp(
  stream: Duplex,
  { url = '/', host, authorization, forwardedFor, destination, isKept }: HttpVisit,
): Promise<Observation> {
  const transcript = Transcript.of(stream);
  const headers = [
    `GET ${url} HTTP/1.1`,
    `Host: ${host}`,
    ...(authorization === undefined ? [] : [authorization]),
    ...(forwardedFor === undefined ? [] : [`X-Forwarded-For: ${forwardedFor}`]),
    ...(destination === undefined ? [] : [`Destination: ${destination}`]),
    ...(isKept ? ['Connection: Upgrade', 'Upgrade: echo'] : []),
  ];
  stream.write(`${headers.join('\r\n')}\r\n\r\n`);
  // Only the node marks its responses. Any other one is a refusal, after which the connection may stay open.
  stream.on('data', () => {
    if (/\r\n\r\n/.test(transcript.text) && !/^x-node:/im.test(transcript.text)) transcript.end('');
  });
  return awaitGreeting({ transcript, write: (text) => void stream.write(text), close: () => void stream.destroy() });
}
