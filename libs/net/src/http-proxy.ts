import { request } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';

const DEFAULT_PORT = 3_128;
const UNREADABLE =
  'the HTTP proxy cannot be read; write http://proxy.example:3128 or http://user:password@proxy.example:3128, and in a password %25 for %, %23 for #, %2F for /, %3F for ?, %40 for @';

/** A company's HTTP proxy on the way out. Its password is shown by nothing that prints or logs the object. */
export class HttpProxy {
  readonly host: string;
  readonly port: number;
  readonly #authorization: string | undefined;

  /**
   * @param url As in HTTPS_PROXY: `http://user:password@proxy.example:3128`.
   * @throws Error that does not hold the text, which may hold a password.
   */
  constructor(url: string) {
    const parsed = URL.canParse(url) ? new URL(url) : undefined;
    // `https:` is what tools make of an address without a scheme; the proxy itself speaks plain HTTP there, too.
    if (parsed === undefined || !/^https?:$/.test(parsed.protocol) || parsed.hostname === '')
      throw new Error(UNREADABLE);
    const { hostname, port, username, password } = parsed;
    this.host = hostname.replace(/^\[|\]$/g, '');
    this.port = port === '' ? DEFAULT_PORT : Number(port);
    this.#authorization = username === '' ? undefined : `Basic ${base64Of(username, password)}`;
  }

  /** For messages. */
  get name(): string {
    return `HTTP proxy ${this.host}:${this.port}`;
  }

  /**
   * Asks for a connection to `target` (host:port) on a socket to the proxy. When this resolves, the socket leads there. Rejects with an
   * Error that names the remedy; the caller has the deadline, and destroys the socket.
   */
  connect(socket: Socket, target: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const headers = { host: target, ...(this.#authorization && { 'proxy-authorization': this.#authorization }) };
      const asked = request({ method: 'CONNECT', path: target, headers, createConnection: () => socket });
      asked.once('connect', (answer: IncomingMessage, _: unknown, head: Buffer) => {
        if (answer.statusCode !== 200) return reject(new Error(this.#refusal(answer)));
        if (head.length > 0) socket.unshift(head);
        resolve();
      });
      asked.on('error', (error) => reject(error));
      asked.end();
    });
  }

  #refusal({ statusCode = 0 }: IncomingMessage): string {
    if (statusCode !== 407 && statusCode !== 401) {
      return `it answered ${statusCode} to CONNECT; many let only port 443 through: xylem server --port 443`;
    }
    const given =
      this.#authorization === undefined ? 'it demands a user and a password' : 'it refuses this user or password';
    return `${given}; set HTTPS_PROXY=http://user:password@${this.host}:${this.port}`;
  }
}

function base64Of(...parts: readonly string[]): string {
  try {
    return Buffer.from(parts.map(decodeURIComponent).join(':')).toString('base64');
  } catch {
    throw new Error(UNREADABLE);
  }
}
