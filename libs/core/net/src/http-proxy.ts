import { request } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { formatHostPort } from './host-port.ts';

/** Ports to try when the URL has none: curl's default for the scheme, then Squid's. */
const DEFAULT_PORTS = { http: 1_080, https: 443, squid: 3_128 } as const;
const INVALID_URL =
  'invalid HTTP proxy URL; write http://proxy.example:3128 or http://user:password@proxy.example:3128, and percent-encode the password: %25 for %, %23 for #, %2F for /, %3F for ?, %40 for @';
/** Maximum number of authentication schemes to read from a response. */
const MAX_SCHEMES = 8;

/** A port and transport with which to try connecting to a proxy. */
export interface ProxyEndpoint {
  readonly port: number;
  /** Whether the connection to the proxy itself uses TLS. */
  readonly tls: boolean;
  /** Set if the URL says `https:` but this endpoint is plain HTTP. The credentials are then withheld. */
  readonly fallback: boolean;
}

export interface HttpProxyOptions {
  /**
   * Allows the credentials of an `https:` URL to be sent unencrypted if the connection falls back to plain HTTP and the
   * proxy requests authentication. Anyone on the network path can force that fallback, so enable this option only for
   * URLs whose scheme the user did not choose.
   */
  readonly allowPlainCredentials?: boolean;
}

/** The proxy answered CONNECT with an error status. */
export class ProxyRefusedError extends Error {
  override readonly name = 'ProxyRefusedError';
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** An outbound HTTP proxy. Its credentials are private, so printing or logging the object does not reveal them. */
export class HttpProxy {
  readonly host: string;
  readonly port: number;
  /** Endpoints in the order to try them. */
  readonly endpoints: readonly ProxyEndpoint[];
  readonly allowPlainCredentials: boolean;
  readonly #authorization: string | undefined;

  /**
   * @param url As in HTTPS_PROXY: `http://user:password@proxy.example:3128`. The scheme defaults to `http`.
   * @throws Error if the URL is invalid. The message omits the URL, which may contain a password.
   */
  constructor(url: string, { allowPlainCredentials = false }: HttpProxyOptions = {}) {
    const [, scheme = 'http', rest = ''] = /^(?:([a-z][a-z0-9+.-]*):\/\/)?(.*)$/is.exec(url.trim()) ?? [];
    if (/^socks/i.test(scheme))
      throw new Error(`${scheme} proxies are not supported; use an HTTP proxy, or list the server in NO_PROXY`);
    // The URL class drops a port that is the scheme's default, so parse the text with a scheme that has no default
    // port.
    const parsed = URL.parse(`proxy://${rest}`);
    const host = URL.parse(`http://${rest}`)?.hostname;
    if (!/^https?$/i.test(scheme) || parsed === null || host === undefined || /[/?#].*@/s.test(rest))
      throw new Error(INVALID_URL);
    const { port, username, password } = parsed;
    const tls = scheme.toLowerCase() === 'https';
    this.host = host.replace(/^\[|\]$/g, '');
    this.port = port === '' ? DEFAULT_PORTS[tls ? 'https' : 'http'] : Number(port);
    this.allowPlainCredentials = allowPlainCredentials;
    // An agent's stored setting may say https:// for a proxy without TLS, so plain HTTP is tried as a fallback.
    const second = { port: port === '' ? DEFAULT_PORTS.squid : this.port, tls: false, fallback: tls };
    this.endpoints = [{ port: this.port, tls, fallback: false }, ...(tls || port === '' ? [second] : [])];
    this.#authorization = username === '' ? undefined : `Basic ${encodeCredentials(username, password)}`;
  }

  /** Description for use in messages. */
  get name(): string {
    return `HTTP proxy ${formatHostPort(this)}`;
  }

  /** Returns the request headers that authenticate to the proxy. */
  authorizationHeaders(): Record<string, string> {
    return this.#authorization === undefined ? {} : { 'proxy-authorization': this.#authorization };
  }

  /**
   * Sends CONNECT for `target` (host:port) on a socket that is connected to the proxy. On success, the socket is
   * tunnelled to the target. The caller is responsible for the timeout and for destroying the socket on failure.
   */
  connect(socket: Socket, target: string, endpoint: ProxyEndpoint, authenticate: boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const headers = { host: target, ...(authenticate && this.authorizationHeaders()) };
      const connect = request({ method: 'CONNECT', path: target, headers, createConnection: () => socket });
      connect.once('connect', (response: IncomingMessage, _: unknown, head: Buffer) => {
        const { statusCode = 0 } = response;
        if (statusCode < 200 || statusCode > 299)
          return reject(new ProxyRefusedError(statusCode, this.#explain(response, target, endpoint)));
        if (head.length > 0) socket.unshift(head);
        resolve();
      });
      connect.on('error', (error) => reject(error));
      connect.end();
    });
  }

  #explain({ statusCode: status, headers }: IncomingMessage, target: string, endpoint: ProxyEndpoint): string {
    if (status !== 407 && status !== 401) {
      const remedy = target.endsWith(':443')
        ? 'allow this host in the proxy, or list it in NO_PROXY'
        : 'many proxies allow only port 443, so try xylem server --port 443';
      return `the HTTP proxy answered ${status} to CONNECT; ${remedy}`;
    }
    const challenges = headers[status === 407 ? 'proxy-authenticate' : 'www-authenticate'] ?? '';
    return this.explainChallenges(challenges, endpoint, 'HTTPS_PROXY');
  }

  /** Returns the cause and remedy for a `Proxy-Authenticate` header. The remedy names the environment variable. */
  explainChallenges(challenges: string, { port, tls, fallback }: ProxyEndpoint, variable: string): string {
    const relayRemedy = `set ${variable} to a local proxy that authenticates for you, such as Px, or have this host exempted from authentication`;
    const offered = parseChallengeSchemes(challenges);
    const unsupported = offered.filter((scheme) => scheme.toLowerCase() !== 'basic');
    if (offered.length > 0 && unsupported.length === offered.length)
      return `the HTTP proxy requires ${offered.join(' or ')} authentication, but Xylem supports only Basic; ${relayRemedy}`;
    const url = `${tls ? 'https' : 'http'}://user:password@${formatHostPort({ host: this.host, port })}`;
    if (fallback && !this.allowPlainCredentials && this.#authorization !== undefined)
      return `the HTTP proxy's URL starts with https://, but the proxy asked for a password without TLS, so none was sent; if this proxy has no TLS, write ${url}`;
    const cause =
      this.#authorization === undefined
        ? 'the HTTP proxy requires a user name and password'
        : 'the HTTP proxy rejected the user name or password';
    const alternative =
      unsupported.length === 0 ? '' : `; if your account needs ${unsupported.join(' or ')}, ${relayRemedy}`;
    return `${cause}; set ${variable}=${url}${alternative}`;
  }
}

/** Returns the schemes in a list of challenges, whose parameters are also separated by commas (RFC 9110, 11.3). */
function parseChallengeSchemes(header: string): readonly string[] {
  const elements = header.replaceAll(/"(?:[^"\\]|\\.)*"?/g, '""').split(',');
  const schemes = elements.flatMap((element) => /^([\w-]{1,32})(?:$|\s+[^\s=])/.exec(element.trim())?.[1] ?? []);
  return [...new Set(schemes)].slice(0, MAX_SCHEMES);
}

function encodeCredentials(...parts: readonly string[]): string {
  try {
    return Buffer.from(parts.map(decodeURIComponent).join(':')).toString('base64');
  } catch {
    throw new Error(INVALID_URL);
  }
}
