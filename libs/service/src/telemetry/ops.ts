import { createServer } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';

export interface OpsOptions {
  /** Listen address (host:port). Services default to loopback because these endpoints are unauthenticated. */
  readonly listen: string;
  /** Returns the reasons why the service is not ready, or an empty list if it is ready. */
  readonly ready: () => readonly string[];
  /** Why the service cannot write, although it can serve reads. Fails `/readyz`, but not `/readyz?exclude=writes`. */
  readonly writeProblems?: () => readonly string[];
  /** Returns the metrics in Prometheus text format. */
  readonly metrics: () => string;
}

export interface OpsServer {
  readonly port: number;
  close(): Promise<void>;
}

interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

const TEXT = 'text/plain; charset=utf-8';
const PROMETHEUS = 'text/plain; version=0.0.4; charset=utf-8';
const REQUEST_TIMEOUT_MS = 5_000;
const CONNECTION_LIMIT = 64;

/**
 * Serves /metrics, /healthz (liveness) and /readyz (readiness; responds with 503 and the reasons when not ready).
 * Rejects with a message naming the address and the remedy when it cannot listen.
 */
export async function serveOps(options: OpsOptions): Promise<OpsServer> {
  const server = createServer(
    { requestTimeout: REQUEST_TIMEOUT_MS, headersTimeout: REQUEST_TIMEOUT_MS },
    (request, response) => {
      answer(request, options).then(
        (result) => reply(request, response, result),
        () => reply(request, response, { status: 500, type: TEXT, body: 'internal error\n' }),
      );
    },
  );
  server.maxConnections = CONNECTION_LIMIT;
  const { host, port } = splitAddress(options.listen);
  await new Promise<void>((resolve, reject) => {
    server.once('error', (error: NodeJS.ErrnoException) => reject(listenError(options.listen, error)));
    server.listen(port, host, resolve);
  });
  const bound = server.address();
  return {
    port: bound !== null && typeof bound === 'object' ? bound.port : port,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

async function answer(request: IncomingMessage, options: OpsOptions): Promise<Answer> {
  const [path, query] = request.url?.split('?', 2) ?? [];
  if (request.method !== 'GET' && request.method !== 'HEAD')
    return { status: 405, type: TEXT, body: 'GET or HEAD only\n' };
  switch (path) {
    case '/metrics':
      return { status: 200, type: PROMETHEUS, body: options.metrics() };
    case '/healthz':
      return { status: 200, type: TEXT, body: 'ok\n' };
    case '/readyz': {
      const excludesWrites = new URLSearchParams(query).getAll('exclude').includes('writes');
      const missing = [...(excludesWrites ? [] : (options.writeProblems?.() ?? [])), ...options.ready()];
      return missing.length === 0
        ? { status: 200, type: TEXT, body: 'ok\n' }
        : { status: 503, type: TEXT, body: `${missing.join('\n')}\n` };
    }
    default:
      return { status: 404, type: TEXT, body: 'try /metrics, /healthz or /readyz\n' };
  }
}

function reply(request: IncomingMessage, response: ServerResponse, { status, type, body }: Answer): void {
  response.writeHead(status, {
    'content-type': type,
    'content-length': Buffer.byteLength(body),
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    ...(status === 405 ? { allow: 'GET, HEAD' } : {}),
  });
  response.end(request.method === 'HEAD' ? undefined : body);
}

function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const colon = address.lastIndexOf(':');
  return { host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) };
}

function listenError(address: string, error: NodeJS.ErrnoException): Error {
  return new Error(`ops.listen: ${describeListenError(address, error)}`, { cause: error });
}

function describeListenError(address: string, error: NodeJS.ErrnoException): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return `${address} is already in use; stop the other process or choose another address`;
    case 'EACCES':
      return `permission denied to listen on ${address}; use a port above 1023`;
    case 'EADDRNOTAVAIL':
      return `${address} is not an address of this machine`;
    default:
      return `cannot listen on ${address}: ${error.message}`;
  }
}
