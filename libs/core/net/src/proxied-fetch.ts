/** The only HTTP client for servers outside the deployment. The `tidy` check rejects the use of any other client. */
import { connect as connectTls, createSecureContext } from 'node:tls';
import type { SecureContext, SecureContextOptions } from 'node:tls';
import { errorMessage } from '@xylem/base';
import type { buildConnector, Dispatcher } from 'undici';
import type { ProxyEnvironment } from './config.ts';
import { ConnectError, toConnectError } from './connect-error.ts';
import { formatHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import { HttpProxy, ProxyRefusedError } from './http-proxy.ts';
import { openTls, tlsServerIdentity } from './open-tls.ts';
import { selectProxyVariable } from './proxy-variables.ts';
import { installTrustedCas, trustedCas } from './trusted-cas.ts';

const CONNECT_TIMEOUT_MS = 10_000;

export interface ProxiedFetchOptions {
  /** CA certificates (PEM) to trust for servers, instead of `trustedCas`. */
  readonly ca?: SecureContextOptions['ca'];
  /** CA certificates (PEM) to trust in addition to `trustedCas`. */
  readonly extraCa?: string | undefined;
  /** Environment that holds the proxy variables. Defaults to this process's. */
  readonly env?: ProxyEnvironment;
}

/**
 * A `fetch` that honours https_proxy, http_proxy, all_proxy and no_proxy as curl does. The proxy is selected again for
 * each redirect.
 *
 * Connecting times out after 10 s; pass a `signal` to limit the whole request. As with `fetch`, a network failure
 * rejects with a TypeError whose `cause` has the details.
 */
export const proxiedFetch: typeof fetch = createProxiedFetch();

/** Like `proxiedFetch`, but never uses a proxy. It is for addresses that are local to this machine. */
export const directFetch: typeof fetch = createProxiedFetch({ env: {} });

/** Returns a `proxiedFetch` with its own connection pool and options. */
export function createProxiedFetch(options: ProxiedFetchOptions = {}): typeof fetch {
  let dispatcher: Promise<Dispatcher> | undefined;
  return async (input, init) => {
    dispatcher ??= createDispatcher(options);
    const agent = await dispatcher;
    const send = (target: typeof input, through: Pick<Dispatcher, 'dispatch'>): Promise<Response> => {
      // Node declares `dispatcher` with its own copy of undici's types, so the option is added without that type.
      const extra: object = { dispatcher: through };
      return fetch(target, { ...init, ...extra });
    };
    if (init?.redirect !== 'manual' || input instanceof Request) return send(input, agent);
    // Hide the port from `fetch`, which rejects the ports that browsers block, such as 10080. The dispatcher restores
    // the port, which is safe because redirects are not followed.
    const url = new URL(input);
    const { origin } = url;
    url.port = '';
    return send(url, { dispatch: (request, handler) => agent.dispatch({ ...request, origin }, handler) });
  };
}

/** Returns why a request failed. The message of `fetch` itself is always "fetch failed". */
export function describeFetchFailure(error: unknown): string {
  const cause = error instanceof TypeError && error.cause !== undefined ? error.cause : error;
  return errorMessage(cause instanceof AggregateError ? cause.errors[0] : cause);
}

/** Reports whether a request failed because no trusted CA signed the server's certificate. */
export function isUntrustedCaFailure(error: unknown): boolean {
  return error instanceof Error && error.cause instanceof ConnectError && error.cause.reason === 'untrusted-ca';
}

async function createDispatcher({ ca, extraCa, env }: ProxiedFetchOptions): Promise<Dispatcher> {
  // undici is loaded on first use, because most commands make no HTTP request and should start quickly.
  const { Agent, Pool, buildConnector } = await import('undici');
  const connectDirectly = buildConnector({ timeout: CONNECT_TIMEOUT_MS, autoSelectFamily: true, allowH2: false });
  const ownCas = ca ?? (extraCa === undefined ? undefined : [...trustedCas(), extraCa]);
  const context = ownCas === undefined ? undefined : createSecureContext({ ca: ownCas });
  return new Agent({
    factory(origin) {
      const url = new URL(origin);
      const secure = url.protocol === 'https:';
      const destination = { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || (secure ? 443 : 80)) };
      const proxy = proxyFromEnvironment(secure ? 'https' : 'http', destination, env);
      if (secure) return new Pool(origin, { connect: tlsConnector(destination, proxy, context), allowH2: false });
      if (proxy === undefined) return new Pool(origin, { connect: connectDirectly });
      if (proxy.endpoints[0]?.tls) installTrustedCas();
      // Plain HTTP is sent to the proxy with an absolute URL, since most proxies refuse CONNECT to port 80.
      const hop = { protocol: proxy.endpoints[0]?.tls ? 'https:' : 'http:', hostname: proxy.host };
      const connect: buildConnector.connector = (_, callback) =>
        connectDirectly({ ...hop, host: formatHostPort(proxy), port: String(proxy.port) }, callback);
      return new Pool(origin, { connect }).compose((dispatch) => (request, handler) => {
        const headers = Object.assign(proxy.authorizationHeaders(), request.headers);
        return dispatch(
          { ...request, path: `${url.origin}${request.path}`, headers },
          rejectChallenges(proxy, handler),
        );
      });
    },
  });
}

/** Fails a request that the proxy answers with 407. `fetch` would fail it too, but without a message. */
function rejectChallenges(proxy: HttpProxy, handler: Dispatcher.DispatchHandler): Dispatcher.DispatchHandler {
  return {
    onRequestStart: (controller, context: unknown) => handler.onRequestStart?.(controller, context),
    onResponseStart(controller, status, headers, statusText) {
      if (status !== 407) return handler.onResponseStart?.(controller, status, headers, statusText);
      const endpoint = { port: proxy.port, tls: proxy.endpoints[0]?.tls === true, fallback: false };
      const challenges = String(headers['proxy-authenticate'] ?? '');
      controller.abort(new ProxyRefusedError(status, proxy.explainChallenges(challenges, endpoint, 'http_proxy')));
    },
    onResponseData: (...args) => handler.onResponseData?.(...args),
    onResponseEnd: (...args) => handler.onResponseEnd?.(...args),
    onResponseError: (...args) => handler.onResponseError?.(...args),
  };
}

function proxyFromEnvironment(
  scheme: 'http' | 'https',
  destination: HostPort,
  env: ProxyEnvironment | undefined,
): HttpProxy | undefined {
  const variable = selectProxyVariable(scheme, destination, env);
  if (variable === undefined) return undefined;
  try {
    return new HttpProxy(variable.value);
  } catch (error) {
    throw new Error(`${variable.name}: ${errorMessage(error)}`, { cause: error });
  }
}

function tlsConnector(
  destination: HostPort,
  proxy: HttpProxy | undefined,
  secureContext: SecureContext | undefined,
): buildConnector.connector {
  if (secureContext === undefined) installTrustedCas();
  const options = { address: formatHostPort(destination), proxy, timeoutMs: CONNECT_TIMEOUT_MS };
  const connect = async (respond: buildConnector.Callback): Promise<void> => {
    let socket;
    try {
      socket = await openTls(options, (tcp, host) =>
        connectTls({ socket: tcp, secureContext, ALPNProtocols: ['http/1.1'], ...tlsServerIdentity(host) }),
      );
    } catch (error) {
      return respond(toConnectError('tcp', options.address, error), null);
    }
    respond(null, socket);
  };
  return (_, respond) => void connect(respond);
}
