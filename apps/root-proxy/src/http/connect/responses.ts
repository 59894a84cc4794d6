import { STATUS_CODES } from 'node:http';
import type { DialOutcome } from '@xylem/connection';

export interface ConnectRejection {
  readonly status: number;
  /** Machine-readable cause, sent as `Xylem-Outcome`: a dial outcome, or why no dial was made. */
  readonly outcome: string;
  /** One-line human-readable reason. */
  readonly reason: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const STATUS: Readonly<Record<Exclude<DialOutcome, 'connected'>, number>> = {
  invalid: 400,
  denied: 403,
  'no-such-leaf': 404,
  'no-such-node': 404,
  refused: 502,
  unreachable: 502,
  'tunnel-lost': 502,
  'leaf-offline': 503,
  overloaded: 503,
  'timed-out': 504,
};

/** The Proxy-Authenticate challenge (RFC 9110, 11.7.1). */
const CHALLENGE = { 'Proxy-Authenticate': 'Bearer realm="xylem", Basic realm="xylem", charset="UTF-8"' };

export const PROXY_AUTH_REQUIRED: ConnectRejection = {
  status: 407,
  outcome: 'login-wanted',
  reason: 'log in with xylem login, then use the access token as the proxy password: xylem login --print-token',
  headers: CHALLENGE,
};

/** @param reason A one-line message that must not include the token. */
export function invalidTokenRejection(reason: string): ConnectRejection {
  return { status: 407, outcome: 'token-refused', reason, headers: CHALLENGE };
}

/** Returns the response for when no registry is available to verify the access token. */
export function authUnavailableRejection(reason: string): ConnectRejection {
  return { status: 503, outcome: 'overloaded', reason };
}

export const METHOD_NOT_ALLOWED_REJECTION: ConnectRejection = {
  status: 405,
  outcome: 'method',
  reason: 'only CONNECT is supported; try: curl -p -x <this address> http://<node>.<site>/',
  headers: { Allow: 'CONNECT' },
};

export function rejectionForOutcome(outcome: Exclude<DialOutcome, 'connected'>, detail: string): ConnectRejection {
  return { status: STATUS[outcome], outcome, reason: detail === '' ? outcome : detail };
}

export function badRequest(reason: string): ConnectRejection {
  return { status: 400, outcome: 'invalid', reason };
}

/**
 * Renders a complete response with `Connection: close`. The reason may quote a peer, so its control characters are
 * replaced.
 */
export function renderRejection(refusal: ConnectRejection): string {
  const body = `${oneLine(refusal.reason)}\n`;
  const headers = {
    'Content-Type': 'text/plain; charset=utf-8',
    'Content-Length': String(Buffer.byteLength(body)),
    Connection: 'close',
    'Xylem-Outcome': refusal.outcome,
    ...refusal.headers,
  };
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${refusal.status} ${STATUS_CODES[refusal.status] ?? 'Error'}\r\n${lines.join('')}\r\n${body}`;
}

/** Renders the success response. `via` holds the validated names of the root proxies and the agent on the path. */
export function renderConnected(via: readonly string[]): string {
  const viaHeader = via.length === 0 ? '' : `Xylem-Via: ${via.join(', ')}\r\n`;
  return `HTTP/1.1 200 Connection established\r\n${viaHeader}\r\n`;
}

function oneLine(text: string): string {
  // C0, C1 and DEL, line and paragraph separators, and the characters that reorder text.
  return text.replace(/[\u0000-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g, ' ');
}
