import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { escapeUnprintable, formatTarget } from '@xylem/base';
import {
  ForwardingError,
  Http1Exchange,
  Http1UpgradeExchange,
  HttpForwarder,
  isUpgradeForwardable,
  MAX_HEAD_BYTES,
  withHeader,
} from '@xylem/http-proxy';
import type { ForwardingFailure, HttpExchange } from '@xylem/http-proxy';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { PasswordError, formatErrorResponse, toErrorReply } from '@xylem/client/local/error-reply';
import { isProxyPasswordValid, isUntrustedOrigin, readProxyPassword } from './access.ts';
import type { ProxyAccess } from './access.ts';
import { forwardCheckedConnection, openTunnel, untrustedOriginError } from './open-tunnel.ts';
import type { LocalProxyDeps } from './open-tunnel.ts';
import { resolveProxyTarget } from './target.ts';

/** Splits an absolute-form request target into its authority, without a user name, and the rest. */
const HTTP_URL = /^(?:http|ws):\/\/(?:[^/?#@]*@)?([^/?#]*)(.*)$/is;

const REMEDIES: Partial<Record<ForwardingFailure, string>> = {
  closed: 'if it expects HTTPS, use an https:// URL',
  'tls-required': 'use an https:// URL',
  'http2-required': 'connect through CONNECT or SOCKS (curl -p --http2-prior-knowledge)',
  'not-http': 'check the port, or connect through CONNECT or SOCKS',
};

/**
 * Creates a server for CONNECT, `http://` requests and the PAC file. It does not listen; the caller passes it
 * connections.
 */
export function httpProxy(deps: LocalProxyDeps): Server {
  const forwarder = new HttpForwarder();
  const fail = (exchange: HttpExchange, error: unknown): void => {
    deps.failed(error);
    exchange.fail(toErrorReply(error));
  };
  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    const exchange = new Http1Exchange(request, response);
    const served = HTTP_URL.test(exchange.target)
      ? forwardRequest(exchange, forwarder, deps)
      : servePacFile(request, response, deps);
    served.catch((error: unknown) => fail(exchange, error));
  };
  const shouldUpgradeCallback = (request: IncomingMessage): boolean =>
    HTTP_URL.test(request.url ?? '') && isUpgradeForwardable(request);
  const server = createServer(
    { maxHeaderSize: MAX_HEAD_BYTES, insecureHTTPParser: false, shouldUpgradeCallback },
    serve,
  );
  // By default, Node refuses more than a thousand headers. The header size limit still bounds their number.
  server.maxHeadersCount = 0;
  // Forward requests with an Expect header, so that the node decides how to respond to the expectation.
  server.on('checkContinue', serve).on('checkExpectation', serve);
  server.on('upgrade', (request: IncomingMessage, stream: Duplex, head: Buffer) => {
    const exchange = Http1UpgradeExchange.accept(request, stream, head);
    if (exchange === undefined) return;
    forwardRequest(exchange, forwarder, deps).catch((error: unknown) => fail(exchange, error));
  });
  server.on('connect', (request: IncomingMessage, socket: Socket, head: Buffer) => {
    socket.on('error', () => undefined);
    connect(request, socket, head, deps).catch((error: unknown) => {
      deps.failed(error);
      socket.end(formatErrorResponse(error));
    });
  });
  return server;
}

async function connect(request: IncomingMessage, socket: Socket, head: Buffer, deps: LocalProxyDeps): Promise<void> {
  assertPassword(request, deps.access);
  const target = await resolveProxyTarget(request.url ?? '', deps.leaves);
  if (head.length > 0) socket.unshift(head);
  const lane = await openTunnel(socket, target, 'HTTP/1.1 200 Connection established\r\n\r\n', deps);
  if (lane !== undefined) forwardCheckedConnection(socket, lane, formatTarget(target), { ...deps, by: 'CONNECT' });
}

/** Forwards a plain HTTP request to the node and streams the response back. */
async function forwardRequest(
  exchange: HttpExchange,
  forwarder: HttpForwarder,
  { access, leaves, dialler }: LocalProxyDeps,
): Promise<void> {
  assertPassword(exchange, access);
  // The URL class is used for the authority only, because it would normalize the path and query.
  const [, authority = '', rest = ''] = HTTP_URL.exec(exchange.target) ?? [];
  const url = URL.parse(`http://${authority}`);
  if (url === null || /[@\\]/.test(authority))
    throw new CommandError(STATUS.usage, `invalid host in the request URL: ${escapeUnprintable(authority)}`);
  const node = await resolveProxyTarget(`${url.hostname}:${url.port || 80}`, leaves);
  const { origin } = exchange.headers;
  if (origin !== undefined) await leaves.all();
  if (origin !== undefined && isUntrustedOrigin(access, origin, leaves))
    throw untrustedOriginError(origin, url.hostname);
  const route = {
    poolKey: formatTarget(node),
    dial: async () => ({ stream: await dialler.open(node) }),
    // An OPTIONS request without a path is about the server as a whole (RFC 9112, 3.2.4).
    target: rest === '' && exchange.method === 'OPTIONS' ? '*' : rest.replace(/^\/?/, '/'),
  };
  try {
    await forwarder.forward(exchange, {
      ...route,
      editRequest: (fields, section) => (section === 'headers' ? withHeader(fields, 'Host', authority) : fields),
    });
  } catch (error) {
    if (!(error instanceof ForwardingError)) throw error;
    const remedy = REMEDIES[error.failure];
    const message = `cannot forward the request to ${formatTarget(node)}: ${error.message}`;
    throw new ForwardingError(error.failure, remedy === undefined ? message : `${message}; ${remedy}`);
  }
}

/** Serves the PAC file. The Host header must be the proxy's own address, which prevents DNS rebinding. */
async function servePacFile(
  request: IncomingMessage,
  response: ServerResponse,
  { leaves }: LocalProxyDeps,
): Promise<void> {
  const { localPort } = request.socket;
  const address = `127.0.0.1:${localPort}`;
  const isOwn = [address, `localhost:${localPort}`].includes(request.headers.host ?? '');
  if (!isOwn || request.method !== 'GET' || request.url !== '/proxy.pac') {
    throw new CommandError(
      STATUS.noHost,
      `this is a proxy server; its auto-configuration file is at http://${address}/proxy.pac`,
    );
  }
  const headers = {
    'Content-Type': 'application/x-ns-proxy-autoconfig',
    // Prevent web pages from loading the file as a script to learn the site names.
    'X-Content-Type-Options': 'nosniff',
    'Cross-Origin-Resource-Policy': 'same-origin',
  };
  response.writeHead(200, headers).end(pacFile(await leaves.all(), leaves.dnsPatterns, address));
}

function assertPassword(request: Pick<IncomingMessage, 'headers'>, access: ProxyAccess): void {
  if (!isProxyPasswordValid(access, readProxyPassword(request))) throw new PasswordError();
}

/** Returns a proxy auto-configuration file that sends only the nodes and networks of these sites through the proxy. */
function pacFile(leaves: ReadonlySet<string>, dnsPatterns: readonly string[], proxy: string): string {
  return `var leaves = ${JSON.stringify([...leaves])};
var names = ${JSON.stringify(dnsPatterns)};
function FindProxyForURL(url, host) {
  var name = host.toLowerCase().replace(/[.]$/, '');
  for (var i = 0; i < names.length; i++) if (shExpMatch(name, names[i])) return 'PROXY ${proxy}';
  var parts = name.split('.');
  return parts.length === 2 && leaves.indexOf(parts[1]) !== -1 ? 'PROXY ${proxy}' : 'DIRECT';
}
`;
}
