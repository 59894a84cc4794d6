import { request } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { OUTDATED_SERVER_REMEDY, parseJson, reportUnconfirmedChange } from '@xylem/base';
import { readBody, withDeadline } from '@xylem/net';
import * as z from 'zod';
import { EnrolmentError } from './enrolment-error.ts';

/** The registry responds within 5 s of the handshake, even when its store is slow. */
const RESPONSE_TIMEOUT_MS = 6_000;
/** Ample for the trust bundle: four root certificates total 6 KiB. */
const MAX_RESPONSE_BYTES = 64 * 1_024;
const MAX_HEADER_BYTES = 8 * 1_024;
/** Registry messages are displayed to users, so they are limited to printable ASCII. */
const LINE = /^[\x20-\x7e]{0,300}$/;

const granted = z.object({
  identity: z.string(),
  domain: z.string(),
  generation: z.int().nonnegative(),
  certificate: z.string(),
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  trust: z.string(),
  trustGeneration: z.int().nonnegative(),
  /** Port of the registry's gRPC service on the enrolment host. Sent to joining root proxies. */
  registryPort: z.int().nonnegative().max(65_535).optional(),
});

const loggedIn = granted.extend({
  accessToken: z.string().max(16_384),
  accessTokenNotAfterMs: z.int(),
  mfaProof: z.string().optional(),
});

const loginMethods = z.object({
  password: z.boolean(),
  oidc: z
    .object({
      issuer: z.string().max(512),
      clientId: z.string().max(256),
      scopes: z.array(z.string().max(128)).max(16),
    })
    .optional(),
  /** The WebAuthn challenge (base64url) and relying party ID, which is the web UI's host name. */
  passkey: z.object({ challenge: z.string().max(256), rpId: z.string().max(253) }).optional(),
});

const refused = z.object({
  code: z.string().regex(/^[a-z-]{1,40}$/),
  error: z.string().regex(LINE),
  remedy: z.string().regex(LINE).default(''),
});

/** The registry's response to a successful join or renewal. */
export type EnrolmentResponse = z.output<typeof granted>;

export type LoginResponseBody = z.output<typeof loggedIn>;

export type LoginMethods = z.output<typeof loginMethods>;

/** Schemas of successful (HTTP 200) responses. */
export const ENROLMENT_RESPONSE_SCHEMAS = { granted, loggedIn, loginMethods, done: z.object({}) } as const;

/**
 * Sends one request (POST with a body, otherwise GET) on a verified connection, then closes it. Rejects with an
 * EnrolmentError if the registry returns an error or no valid response arrives in time.
 */
export async function sendEnrolmentRequest<Answer>(
  socket: TLSSocket,
  path: string,
  host: string,
  body: object | undefined,
  shape: z.ZodType<Answer>,
  timeoutMs = RESPONSE_TIMEOUT_MS,
): Promise<Answer> {
  try {
    const sent = send(socket, path, host, body === undefined ? undefined : JSON.stringify(body));
    const response = await withDeadline(sent, timeoutMs);
    if (response === undefined)
      throw new EnrolmentError(`no response within ${timeoutMs} ms`, { stage: 'http', reason: 'timeout' });
    return parseEnrolmentResponse(response, shape);
  } finally {
    socket.destroy();
  }
}

/** An unparsed response, from either HTTP or gRPC. */
interface RawResponse {
  readonly status: number;
  readonly retryAfterMs: number;
  readonly text: string;
}

function send(socket: TLSSocket, path: string, host: string, body: string | undefined): Promise<RawResponse> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void =>
      reject(new EnrolmentError(describeConnectionError(error), { stage: 'http', cause: error }));
    const outgoing = request({
      createConnection: () => socket,
      method: body === undefined ? 'GET' : 'POST',
      path,
      maxHeaderSize: MAX_HEADER_BYTES,
      headers: {
        host,
        ...(body === undefined
          ? {}
          : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) }),
        connection: 'close',
      },
    });
    outgoing.once('error', fail);
    outgoing.once('response', (response) => void readResponse(response).then(resolve, fail));
    outgoing.end(body);
  });
}

/** Describes a connection error. In TLS 1.3, rejection of a client certificate surfaces here, after the handshake. */
function describeConnectionError(error: Error): string {
  const code = 'code' in error ? String(error.code) : '';
  if (code.startsWith('ERR_SSL') && code.includes('ALERT')) return 'the registry refused the certificate';
  return code === 'ECONNRESET' ? 'the connection was closed without a response' : error.message;
}

async function readResponse(response: IncomingMessage): Promise<RawResponse> {
  const text = String(await readBody(response, MAX_RESPONSE_BYTES));
  const { statusCode: status = 0, headers } = response;
  const seconds = Number(headers['retry-after'] ?? 0);
  const retryAfterMs = Number.isSafeInteger(seconds) && seconds > 0 ? seconds * 1_000 : 0;
  return { status, retryAfterMs, text };
}

/** Parses a response. Throws an EnrolmentError unless it has status 200 and matches the schema. */
export function parseEnrolmentResponse<Answer>(
  { status, retryAfterMs, text }: RawResponse,
  shape: z.ZodType<Answer>,
): Answer {
  const json = parseJson(text);
  if (status === 200) {
    const answer = shape.safeParse(reportUnconfirmedChange(json));
    if (answer.success) return answer.data;
    throw new EnrolmentError('the response is not a valid registry response', { stage: 'http' });
  }
  const known = refused.safeParse(json);
  if (!known.success)
    throw new EnrolmentError(`the server returned HTTP ${status} without error details`, { stage: 'http' });
  const { code, error, remedy } = known.data;
  throw new EnrolmentError(error, {
    stage: 'answer',
    code,
    remedy: code === 'unknown' && status === 404 ? OUTDATED_SERVER_REMEDY : remedy,
    final: isFinal(status, code),
    retryAfterMs,
    body: json,
  });
}

/** Error codes for which a retry, later or at another registry, may succeed. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['generation', 'certificate-refused']);

function isFinal(status: number, code: string): boolean {
  return status < 500 && status !== 429 && !RETRYABLE_CODES.has(code);
}
