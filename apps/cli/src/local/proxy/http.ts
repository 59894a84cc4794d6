import { createServer, request as ask } from 'node:http';
import type { IncomingMessage, RequestOptions, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { errorMessage, formatTarget } from '@xylem/base';
import { failOnTruncation, HttpConnectionPool, HOP_BY_HOP_HEADERS } from '@xylem/connection';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import { isProxyPasswordValid, isUntrustedOrigin, readProxyPassword } from './access.ts';
import type { ProxyAccess } from './access.ts';
import { forwardCheckedConnection, untrustedOriginError } from './shared.ts';
import type { LocalProxyDeps } from './shared.ts';
import { resolveProxyTarget } from './target.ts';

const ASK_PASSWORD = ['Proxy-Authenticate', 'Basic realm="xylem proxy"'] as const;

/**
 * Creates a server for CONNECT, `http://` requests and the PAC file. It does not listen; the caller passes it
 * connections.
 */
export function httpProxy(deps: LocalProxyDeps): Server {
  const { failed } = deps;
  const agent = new HttpConnectionPool();
  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    const { url = '' } = request;
    const served = url.startsWith('http://')
      ? forwardRequest(request, response, agent, deps)
      : servePacFile(request, response, deps);
    served.catch((error: unknown) => {
      if (response.headersSent || response.destroyed) return void response.destroy();
      failed(error);
      const { status, headers, text } = errorResponse(error);
      response.writeHead(status, headers).end(text);
    });
  };
  const server = createServer(serve).on('checkContinue', serve);
  server.on('connect', (request: IncomingMessage, socket: Socket, head: Buffer) => {
    socket.on('error', () => undefined);
    connect(request, socket, head, deps).catch((error: unknown) => {
      failed(error);
      const { status, headers, text } = errorResponse(error);
      const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
      socket.end(`HTTP/1.1 ${status} Refused\r\n${lines.join('')}Connection: close\r\n\r\n${text}`);
    });
  });
  return server;
}

async function connect(request: IncomingMessage, socket: Socket, head: Buffer, deps: LocalProxyDeps): Promise<void> {
  assertPassword(request, deps.access);
  const target = await resolveProxyTarget(request.url ?? '', deps.leaves);
  const lane = await deps.dialler.dial(target);
  socket.write('HTTP/1.1 200 Connection established\r\n\r\n');
  if (head.length > 0) socket.unshift(head);
  forwardCheckedConnection(socket, lane, formatTarget(target), { ...deps, by: 'CONNECT' });
}

/** Forwards a plain HTTP request to the node and streams the response back. */
async function forwardRequest(
  request: IncomingMessage,
  response: ServerResponse,
  agent: HttpConnectionPool,
  { access, leaves, dialler }: LocalProxyDeps,
): Promise<void> {
  assertPassword(request, access);
  const { origin, 'transfer-encoding': encoding } = request.headers;
  const wanted = new URL(request.url ?? '');
  const target = await resolveProxyTarget(`${wanted.hostname}:${wanted.port || 80}`, leaves);
  if (origin !== undefined && isUntrustedOrigin(access, origin, await leaves.all())) {
    throw untrustedOriginError(origin, wanted.hostname);
  }
  const headers = ['Host', wanted.host, ...endToEndHeaders(request.rawHeaders, 'host')];
  if (encoding !== undefined) headers.push('Transfer-Encoding', 'chunked');
  if (expectsContinue(request)) headers.push('Expect', '100-continue');
  const { method } = request;
  const path = `${wanted.pathname}${wanted.search}`;
  const way = { name: formatTarget(target), dial: () => dialler.open(target) };
  const options = { agent, way, method, path, headers };
  const answer = await sendRequest(request, response, options);
  response.writeHead(answer.statusCode ?? 502, answer.statusMessage, endToEndHeaders(answer.rawHeaders));
  await pipeline(answer, response);
}

async function sendRequest(
  request: IncomingMessage,
  response: ServerResponse,
  options: RequestOptions,
): Promise<IncomingMessage> {
  const { 'content-length': length, 'transfer-encoding': encoding } = request.headers;
  const isRepeatable = request.method === 'GET' && length === undefined && encoding === undefined;
  for (;;) {
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    const asked = ask(options).on('error', reject);
    asked.once('response', (answer) => resolve(failOnTruncation(asked, answer)));
    let isBodyHeld = expectsContinue(request);
    asked.once('continue', () => {
      isBodyHeld = false;
      response.writeContinue();
    });
    response.once('close', () => {
      if (!response.writableFinished || isBodyHeld) asked.destroy();
    });
    if (isBodyHeld) asked.flushHeaders();
    request.pipe(asked);
    try {
      return await promise;
    } catch (error) {
      // Retry if the node closed a pooled connection just as it was reused.
      if (!asked.reusedSocket || !isRepeatable || response.destroyed) throw error;
    }
  }
}

/** Reports whether the client waits for 100 Continue before it sends the body. */
function expectsContinue({ headers, httpVersion }: IncomingMessage): boolean {
  return headers.expect !== undefined && httpVersion === '1.1';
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
  response.writeHead(200, headers).end(pacFile(await leaves.all(), address));
}

function assertPassword(request: IncomingMessage, access: ProxyAccess): void {
  if (!isProxyPasswordValid(access, readProxyPassword(request))) throw new PasswordError();
}

class PasswordError extends CommandError {
  constructor() {
    super(STATUS.denied, 'proxy password required; the user name is ignored');
  }
}

/** Returns the raw header list without hop-by-hop headers and those named in `others`. */
function endToEndHeaders(rawHeaders: readonly string[], ...others: readonly string[]): string[] {
  const named = new Set(others);
  for (let index = 0; index < rawHeaders.length; index += 2) {
    if (rawHeaders[index]?.toLowerCase() !== 'connection') continue;
    for (const name of rawHeaders[index + 1]?.split(',') ?? []) named.add(name.trim().toLowerCase());
  }
  return rawHeaders.filter((_, index) => {
    const name = rawHeaders[index - (index % 2)]?.toLowerCase() ?? '';
    return !HOP_BY_HOP_HEADERS.has(name) && !named.has(name);
  });
}

const HTTP_STATUS: ReadonlyMap<number, number> = new Map([
  [STATUS.usage, 400],
  [STATUS.denied, 403],
  [STATUS.noHost, 404],
  [STATUS.temporary, 504],
]);

function errorResponse(error: unknown) {
  const text = `xylem: ${errorMessage(error)}\n`;
  const status = error instanceof CommandError ? (HTTP_STATUS.get(error.status) ?? 502) : 502;
  const headers = { 'Content-Type': 'text/plain; charset=utf-8', 'Content-Length': Buffer.byteLength(text) };
  if (!(error instanceof PasswordError)) return { status, headers, text };
  const [name, value] = ASK_PASSWORD;
  return { status: 407, headers: { ...headers, [name]: value }, text };
}

/** A proxy auto-configuration file: only names of these leaf clusters go through the proxy. */
function pacFile(leaves: ReadonlySet<string>, proxy: string): string {
  return `var leaves = ${JSON.stringify([...leaves])};
function FindProxyForURL(url, host) {
  var parts = host.toLowerCase().split('.');
  return parts.length === 2 && leaves.indexOf(parts[1]) !== -1 ? 'PROXY ${proxy}' : 'DIRECT';
}
`;
}
