/** Decides which version of HTTP a browser speaks to the root proxy. The app's own version is a separate setting. */
import { authenticatesConnection, headerTokens } from '@xylem/http-proxy';
import type { HeaderList, HttpExchange } from '@xylem/http-proxy';
import type { access } from '@xylem/wire/access';

type Protocol = 'http1' | 'http2';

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

/**
 * Decides how to move a browser off a connection that got HTTP/2 for `serverName`, if its request is for a host that gets
 * HTTP/1.1. HTTP_1_1_REQUIRED does not serve, because Chromium applies it to the whole connection.
 */
export function chooseDowngrade(
  { headers, isMultiplexingBrowser }: Pick<HttpExchange, 'headers' | 'isMultiplexingBrowser'>,
  serverName: string,
  prefersHttp2: (host: string) => boolean,
): 'goaway' | 'misdirected' | undefined {
  if (!isMultiplexingBrowser || 'x-forwarded-for' in headers || prefersHttp2(headers.host ?? '')) return undefined;
  return prefersHttp2(serverName) ? 'misdirected' : 'goaway';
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
