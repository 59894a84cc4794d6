import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { IncomingHttpHeaders, IncomingMessage, RequestListener, RequestOptions } from 'node:http';
import { text } from 'node:stream/consumers';
import { createDuplexPair } from '@xylem/connection';

export interface InProcessResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** Longer than the few reads and writes of one request can take, each with its own deadline. */
const TIMEOUT_MS = 30_000;

/** Sends one request to an HTTP handler in this process, without a socket. */
export async function callHandler(
  handler: RequestListener,
  options: Pick<RequestOptions, 'method' | 'path' | 'headers'>,
  body = '',
): Promise<InProcessResponse> {
  const [near, far] = createDuplexPair();
  createServer(handler).emit('connection', far);
  try {
    const sent = request({ ...options, createConnection: () => near, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage];
    return { status: response.statusCode ?? 0, headers: response.headers, body: await text(response) };
  } finally {
    near.destroy();
    far.destroy();
  }
}
