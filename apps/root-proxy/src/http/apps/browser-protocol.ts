/** Decides which version of HTTP a browser speaks to the root proxy. The app's own version is a separate setting. */
import { authenticatesConnection, headerTokens } from '@xylem/http-proxy';
import type { HeaderList, HttpExchange } from '@xylem/http-proxy';
import type { access } from '@xylem/wire/access';
import { hasHeaderCredentials } from './auth-method.ts';
import { normalizeHost } from './authority.ts';
import { findPageTarget } from './fetch-metadata.ts';

type Protocol = 'http1' | 'http2';
type Move = 'misdirected' | 'redirect' | 'goaway';
type BrowserRequest = Pick<HttpExchange, 'method' | 'headers' | 'isMultiplexingBrowser'>;

/** How long a browser may stay at the server while the app's site has a site proxy. */
const SITE_PROXY_RETRY_MS = 60_000;

export interface ProtocolSettings {
  readonly deployment: Protocol;
  /** Overrides the deployment's setting for this host. */
  readonly host?: Protocol | undefined;
  readonly upstream?: Protocol | undefined;
  /** Whether the app has asked for a login that is bound to a connection. */
  readonly bindsConnections: boolean;
}

export function readHttp2Setting(
  setting: access.Http2Setting | undefined,
  host: string,
): Pick<ProtocolSettings, 'deployment' | 'host'> {
  const own = setting?.hosts.find((each) => each.host === host);
  return {
    deployment: setting?.isEnabled === true ? 'http2' : 'http1',
    host: own && (own.isEnabled ? 'http2' : 'http1'),
  };
}

export function chooseProtocol({ deployment, host, upstream, bindsConnections }: ProtocolSettings): Protocol {
  if (upstream === 'http2') return host ?? 'http2';
  return bindsConnections ? 'http1' : (host ?? deployment);
}

/** A connection that got HTTP/2 because its host prefers that. */
export interface SharedConnection {
  readonly serverName: string;
  /** Whether that host asked for client certificates when the connection was opened. */
  readonly wasAsked: boolean;
}

export interface HostSettings {
  prefersHttp2(host: string): boolean;
  asksForCertificate(host: string): boolean;
}

/**
 * Decides how to move a browser off a connection that does not suit the host of its request. HTTP_1_1_REQUIRED does not
 * serve, because Chromium applies it to the whole connection.
 *
 * - `misdirected`: status 421, after which the browser repeats the request on another connection.
 * - `redirect`: GOAWAY and a redirect to the same URL. It works in every browser, but costs the connection.
 * - `goaway`: the request is served, and later ones need a new connection.
 */
export function chooseMove(
  exchange: BrowserRequest,
  { serverName, wasAsked }: SharedConnection,
  hosts: HostSettings,
): Move | undefined {
  const { headers } = exchange;
  if (!exchange.isMultiplexingBrowser || 'x-forwarded-for' in headers) return undefined;
  const { host = '', 'sec-fetch-site': site } = headers;
  const isOwn = normalizeHost(host) === normalizeHost(serverName);
  const isPage = findPageTarget(exchange) !== undefined;
  const isFirstParty = isPage || site === 'same-origin';
  // Chromium cannot choose a certificate, or none, for a WebSocket. It must have done so for an earlier request.
  const mustBeAsked =
    isFirstParty && !(isOwn && wasAsked) && !hasHeaderCredentials(headers) && hosts.asksForCertificate(host);
  if (!mustBeAsked && hosts.prefersHttp2(host)) return undefined;
  if (isOwn) return mustBeAsked && isPage ? 'redirect' : 'goaway';
  // Repeating is optional (RFC 9110, 15.5.20), and Safari may not. A redirect would fail another origin's CORS check.
  if (isWebKit(exchange) && (isFirstParty || site === undefined)) return 'redirect';
  return hosts.prefersHttp2(serverName) ? 'misdirected' : 'goaway';
}

/**
 * Like `chooseMove`, at the server, for an app whose site has a site proxy. That proxy routes each connection once, by
 * its server name, and the server cannot tell which connections it has passed on. A browser at home would otherwise stay
 * on the uplink: on another site's connection (RFC 9113, 9.1.1), or on one that it opened before the agent had connected.
 */
export function chooseMoveToSiteProxy(exchange: BrowserRequest, serverName: string, ageMs: number): Move | undefined {
  const { headers } = exchange;
  if (!exchange.isMultiplexingBrowser || 'x-forwarded-for' in headers) return undefined;
  const { host = '', 'sec-fetch-site': site } = headers;
  if (normalizeHost(host) === normalizeHost(serverName)) return ageMs > SITE_PROXY_RETRY_MS ? 'goaway' : undefined;
  // The server can serve the request, so it moves only those that are sure to be repeated. Chromium's WebSockets have no
  // `Sec-Fetch-Site`, and follow their page.
  if (site === undefined) return undefined;
  if (!isWebKit(exchange)) return 'misdirected';
  return site === 'same-origin' || findPageTarget(exchange) !== undefined ? 'redirect' : undefined;
}

function isWebKit({ headers: { 'user-agent': agent = '' } }: BrowserRequest): boolean {
  return agent.includes('AppleWebKit/') && !agent.includes('Chrome/');
}

/** Reports whether the client must repeat an HTTP/2 request over HTTP/1.1, because its login is bound to a connection. */
export function needsHttp1(
  exchange: Pick<HttpExchange, 'headers' | 'isGrpc'>,
  { deployment, host, upstream }: ProtocolSettings,
): boolean {
  // Neither a gRPC client nor a load balancer can change its protocol.
  if (exchange.isGrpc || 'x-forwarded-for' in exchange.headers) return false;
  return (host ?? deployment) === 'http2' && upstream !== 'http2' && authenticatesConnection(exchange);
}

export function asksForConnectionLogin(status: number, headers: HeaderList): boolean {
  return status === 401 && headerTokens(headers, 'www-authenticate').some((each) => /^(?:ntlm|negotiate)\b/.test(each));
}
