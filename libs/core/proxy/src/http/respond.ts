import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { UNANSWERED, CountQuota, findJsonExcess, keepsOpener, parseJson } from '@xylem/base';
import { readBody } from '@xylem/net';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { RateQuota } from '@xylem/base';
import { now } from '../clock.ts';
import { clientNetworkKey } from '../net/clients.ts';
import { HttpStatusError, RegistryBusyError, SecondFactorRequiredError, UnansweredRequestError } from './http-error.ts';

/**
 * Returns the Content-Security-Policy. Inline styles are allowed because the terminal needs them, but inline scripts
 * are not.
 *
 * @param formsTo The value of `form-action`.
 * @param connectsTo Further sources for `connect-src`.
 */
export function contentSecurityPolicy(formsTo = "'none'", ...connectsTo: readonly string[]): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",
    "img-src 'self' data:",
    ["connect-src 'self'", ...connectsTo].join(' '),
    `form-action ${formsTo}`,
    "base-uri 'none'",
    "frame-ancestors 'none'",
  ].join('; ');
}

const HEADERS: OutgoingHttpHeaders = {
  'Content-Security-Policy': contentSecurityPolicy(),
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
  // Not `no-referrer`, which would hide the Origin header that an app's sign-in path checks.
  'Referrer-Policy': 'strict-origin',
  'X-Content-Type-Options': 'nosniff',
  'Cache-Control': 'no-store',
};

/**
 * Default size limit of a request body. It is small because thousands of requests may be buffered at once. File uploads
 * are streamed separately.
 */
export const MAX_FORM_BYTES = 65_536;
/**
 * Limit on the total size of the large request bodies that one caller may have in progress. A body is large if it
 * exceeds MAX_FORM_BYTES.
 */
const MAX_LARGE_BYTES_PER_CALLER = 16 * 1_048_576;
const largeBodies = new CountQuota(MAX_LARGE_BYTES_PER_CALLER);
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
  // Browsers apply the policy to redirects and errors too.
  const opener = keepsOpener(response.req.url ?? '') && { 'Cross-Origin-Opener-Policy': 'unsafe-none' };
  response.writeHead(status, { ...HEADERS, ...opener, 'Content-Length': Buffer.byteLength(body), ...headers });
  response.end(response.req.method === 'HEAD' ? undefined : body);
}

export function sendJsonResponse(response: ServerResponse, value: object, headers: OutgoingHttpHeaders = {}): void {
  sendResponse(response, 200, JSON.stringify(value), { 'Content-Type': 'application/json', ...headers });
}

/** Streams a response with backpressure. Rejects if the client disconnects or the source fails. */
export async function sendStreamResponse(
  response: ServerResponse,
  status: 200 | 206,
  [source, ...through]: readonly [Readable, ...Transform[]],
  headers: OutgoingHttpHeaders,
): Promise<void> {
  response.writeHead(status, { ...HEADERS, ...headers });
  await pipeline([source, ...through, response]);
}

/** Sends the response for an error. Returns false for an internal error, whose details are not sent. */
export function sendErrorResponse(response: ServerResponse, error: unknown): boolean {
  const refused = refusalOf(error);
  const { status, message, explanation, headers } =
    refused ?? new HttpStatusError(500, 'Internal error. See the root proxy log for details.');
  // Close the connection if the body is unread, or the rest would be parsed as the next request.
  const close = response.req.complete ? {} : { Connection: 'close' };
  const body = JSON.stringify({
    error: message,
    explanation,
    ...(refused instanceof SecondFactorRequiredError && { code: 'mfa-required' }),
    ...(error instanceof RegistryBusyError && { reason: 'busy' }),
    ...(refused instanceof UnansweredRequestError && { reason: UNANSWERED }),
  });
  sendResponse(response, status, body, { 'Content-Type': 'application/json', ...close, ...headers });
  return refused !== undefined;
}

function refusalOf(error: unknown): HttpStatusError | undefined {
  if (error instanceof HttpStatusError) return error;
  if (!(error instanceof StatusError)) return undefined;
  const problem = error.explanation ?? error.detail;
  if (error.reason === 'mfa-stale') return new SecondFactorRequiredError(problem);
  const Refusal = error.isUnanswered ? UnansweredRequestError : HttpStatusError;
  return new Refusal(HTTP_OF_STATUS.get(error.code) ?? 500, problem);
}

/** Reads the whole body. Rejects with HttpStatusError if it is too large, and with another error on timeout. */
export function readRequestBody(
  request: IncomingMessage,
  mostBytes = MAX_FORM_BYTES,
  timeoutMs = BODY_MS,
): Promise<Buffer> {
  const late = setTimeout(() => request.destroy(), timeoutMs);
  return readBody(request, mostBytes, () => bodyTooLarge(mostBytes)).finally(() => clearTimeout(late));
}

/**
 * Like `readRequestBody`, for bodies that may exceed MAX_FORM_BYTES. Such a body counts against the quota of `caller`
 * until `use` settles.
 */
export async function withLargeBody<Result>(
  request: IncomingMessage,
  {
    caller,
    mostBytes,
    timeoutMs,
  }: { readonly caller: string; readonly mostBytes: number; readonly timeoutMs?: number },
  use: (body: Buffer) => Promise<Result>,
): Promise<Result> {
  const { 'content-length': length = 0, 'transfer-encoding': encoding } = request.headers;
  const bytes = encoding === undefined ? Number(length) : mostBytes;
  if (bytes > mostBytes) throw bodyTooLarge(mostBytes);
  if (bytes <= MAX_FORM_BYTES) return use(await readRequestBody(request));
  if (largeBodies.acquire(caller, bytes).kind === 'refused')
    throw new HttpStatusError(429, 'Too many large requests are in progress. Try again.', { 'Retry-After': 1 });
  try {
    return await use(await readRequestBody(request, mostBytes, timeoutMs));
  } finally {
    largeBodies.release(caller, bytes);
  }
}

/** Like `readRequestBody`, but parses the body. Resolves with undefined if it is not valid JSON. */
export async function readJsonBody(request: IncomingMessage): Promise<unknown> {
  const text = String(await readRequestBody(request));
  const excess = findJsonExcess(text);
  if (excess !== undefined) throw new HttpStatusError(400, `The request body ${excess}.`);
  return parseJson(text);
}

export function bodyTooLarge(mostBytes: number): HttpStatusError {
  return new HttpStatusError(413, `The request body exceeds the limit of ${mostBytes} bytes.`);
}

/**
 * Rate limits requests that put load on other services. Throws HttpStatusError.
 *
 * @param source Client address as host:port.
 */
export function enforceRateLimit(quota: RateQuota, source: string): void {
  const permit = quota.take(clientNetworkKey(source), now());
  if (permit.kind === 'granted') return;
  const seconds = Math.ceil(permit.retryAfterMs / MS_PER_SECOND);
  throw new HttpStatusError(429, 'Too many attempts from your network. Try again in a moment.', {
    'Retry-After': seconds,
  });
}
