import { request } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';

const DEFAULT_PORT = 3_128;
const INVALID_URL =
  'invalid HTTP proxy URL; write http://proxy.example:3128 or http://user:password@proxy.example:3128, and percent-encode the password: %25 for %, %23 for #, %2F for /, %3F for ?, %40 for @';

/** An outbound HTTP proxy. Its credentials are private, so printing or logging the object does not reveal them. */
export class HttpProxy {
  readonly host: string;
  readonly port: number;
  readonly #authorization: string | undefined;

  /**
   * @param url As in HTTPS_PROXY: `http://user:password@proxy.example:3128`.
   * @throws Error if the URL is invalid. The message omits the URL, which may contain a password.
   */
  constructor(url: string) {
    const parsed = URL.canParse(url) ? new URL(url) : undefined;
    // Some tools add `https:` to an address without a scheme, so it is accepted and treated as plain HTTP.
    if (parsed === undefined || !/^https?:$/.test(parsed.protocol) || parsed.hostname === '')
      throw new Error(INVALID_URL);
    const { hostname, port, username, password } = parsed;
    this.host = hostname.replace(/^\[|\]$/g, '');
    this.port = port === '' ? DEFAULT_PORT : Number(port);
    this.#authorization = username === '' ? undefined : `Basic ${encodeCredentials(username, password)}`;
  }

  /** Description for use in messages. */
  get name(): string {
    return `HTTP proxy ${this.host}:${this.port}`;
  }

  /**
   * Sends CONNECT for `target` (host:port) on a socket that is connected to the proxy. On success, the socket is
   * tunnelled to the target. The caller is responsible for the timeout and for destroying the socket on failure.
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
      return `the HTTP proxy answered ${statusCode} to CONNECT; many proxies allow only port 443, so try xylem server --port 443`;
    }
    const given =
      this.#authorization === undefined
        ? 'the HTTP proxy demands a user and a password'
        : 'the HTTP proxy refuses this user or password';
    return `${given}; set HTTPS_PROXY=http://user:password@${this.host}:${this.port}`;
  }
}

function encodeCredentials(...parts: readonly string[]): string {
  try {
    return Buffer.from(parts.map(decodeURIComponent).join(':')).toString('base64');
  } catch {
    throw new Error(INVALID_URL);
  }
}
