import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { RateQuota } from '@xylem/base';
import { now } from '../clock.ts';
import { clientNetworkKey } from '../net/listen.ts';
import { HttpStatusError } from '../net/http-error.ts';

/**
 * The terminal writes its colours into a style element, so styles may be inline; scripts never are.
 *
 * @param formsTo Where forms may be sent.
 */
export function contentSecurityPolicy(formsTo = "'none'"): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",
    "img-src 'self' data:",
    "connect-src 'self'",
    `form-action ${formsTo}`,
    "base-uri 'none'",
    "frame-ancestors 'none'",
  ].join('; ');
}

const HEADERS: OutgoingHttpHeaders = {
  'Content-Security-Policy': contentSecurityPolicy(),
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
  // An app's entrance has to see where a form comes from.
  'Referrer-Policy': 'strict-origin',
  'X-Content-Type-Options': 'nosniff',
  'Cache-Control': 'no-store',
};

/** Bodies are small messages; files will come by other ways. */
const MAX_BODY_BYTES = 1_048_576;
/** From strangers, who may hold thousands of connections. */
export const MAX_FORM_BYTES = 65_536;
const BODY_MS = 30_000;

const HTTP_OF_STATUS: ReadonlyMap<number, number> = new Map([
  [Status.INVALID_ARGUMENT, 400],
  [Status.UNAUTHENTICATED, 401],
  [Status.PERMISSION_DENIED, 403],
  [Status.NOT_FOUND, 404],
  [Status.ALREADY_EXISTS, 409],
  [Status.ABORTED, 409],
  [Status.FAILED_PRECONDITION, 409],
  [Status.RESOURCE_EXHAUSTED, 429],
  [Status.INTERNAL, 500],
  [Status.UNIMPLEMENTED, 501],
  [Status.UNAVAILABLE, 503],
  [Status.DEADLINE_EXCEEDED, 504],
]);

const MS_PER_SECOND = 1_000;

export function sendResponse(
  response: ServerResponse,
  status: number,
  body: Buffer | string,
  headers: OutgoingHttpHeaders,
): void {
  response.writeHead(status, { ...HEADERS, 'Content-Length': Buffer.byteLength(body), ...headers });
  response.end(response.req.method === 'HEAD' ? undefined : body);
}

export function sendJsonResponse(response: ServerResponse, value: object, headers: OutgoingHttpHeaders = {}): void {
  sendResponse(response, 200, JSON.stringify(value), { 'Content-Type': 'application/json', ...headers });
}

/** Sends what is read, as fast as the browser takes it. Rejects when the browser goes away, or reading fails. */
export async function sendStreamResponse(
  response: ServerResponse,
  status: 200 | 206,
  [source, ...through]: readonly [Readable, ...Transform[]],
  headers: OutgoingHttpHeaders,
): Promise<void> {
  response.writeHead(status, { ...HEADERS, ...headers });
  await pipeline([source, ...through, response]);
}

/** One funnel for what a request ends with. False: it is an error of ours, which the browser does not see. */
export function sendErrorResponse(response: ServerResponse, error: unknown): boolean {
  const refused = refusalOf(error);
  const { status, message, headers } =
    refused ?? new HttpStatusError(500, 'Something went wrong here; the log of the root proxy says what.');
  // What is left of a body that was not read would be taken for the next request.
  const close = response.req.complete ? {} : { Connection: 'close' };
  const body = JSON.stringify({ error: message });
  sendResponse(response, status, body, { 'Content-Type': 'application/json', ...close, ...headers });
  return refused !== undefined;
}

function refusalOf(error: unknown): HttpStatusError | undefined {
  if (error instanceof HttpStatusError) return error;
  if (error instanceof StatusError) return new HttpStatusError(HTTP_OF_STATUS.get(error.code) ?? 500, error.detail);
  return undefined;
}

/** The whole body. Rejects with Refused when it is too long, and otherwise when it does not come in time. */
export async function readBody(request: IncomingMessage, mostBytes = MAX_BODY_BYTES): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  const body: AsyncIterable<Buffer> = request;
  const late = setTimeout(() => request.destroy(), BODY_MS);
  try {
    for await (const piece of body) {
      bytes += piece.length;
      if (bytes > mostBytes) throw new HttpStatusError(413, `This request may have ${mostBytes} bytes.`);
      pieces.push(piece);
    }
  } finally {
    clearTimeout(late);
  }
  return Buffer.concat(pieces, bytes);
}

/** undefined: it is no JSON. */
export function parseJson(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString('utf8'));
  } catch {
    return undefined;
  }
}

/** For what makes registries, the OpenID provider or other root proxies work. Throws Refused. @param source host:port of the browser. */
export function enforceRateLimit(quota: RateQuota, source: string): void {
  const turn = quota.take(clientNetworkKey(source), now());
  if (turn.kind === 'granted') return;
  const seconds = Math.ceil(turn.retryAfterMs / MS_PER_SECOND);
  throw new HttpStatusError(429, 'Too many tries from your network. Wait a moment.', { 'Retry-After': seconds });
}
