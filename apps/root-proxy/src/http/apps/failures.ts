import { formatTarget } from '@xylem/base';
import { ForwardingError } from '@xylem/http-proxy';
import type { ErrorReply, ForwardingFailure, HeaderList } from '@xylem/http-proxy';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { NotConnectedError } from '@xylem/proxy/routing/in-process';
import { rejectionForOutcome } from '../connect/responses.ts';
import type { AppRequest } from './types.ts';

/** The cause of a failed request to an app, and the error response for the client. */
export interface AppFailure extends ErrorReply {
  /** A short name for logs and the `Xylem-Outcome` header. */
  readonly cause: string;
  /** One line for the log. */
  readonly detail: string;
  /** Set if `text` tells a visitor what to do, so that a page shows it in place of general advice. */
  readonly isForVisitors?: true;
}

const IN_POLICY = "in the app's entry in the policy";
const CHECK_PORT = `Check the node and port ${IN_POLICY}.`;
const CHECK_APP = "Check the app's own log.";
const REPLACED =
  'Someone may be intercepting the connection. If the certificate was replaced on purpose, an administrator can set';

const REMEDIES: Partial<Record<ForwardingFailure | NotConnectedError['outcome'], string>> = {
  refused: 'Check that the app is running.',
  unreachable:
    "Check that the node is up and that its address in the agent's configuration is correct. An agent in a container must share a Docker network with the app.",
  'tunnel-lost': 'Try again.',
  closed: `${CHECK_APP} If the app expects HTTPS, prefix the upstream with https:// ${IN_POLICY}.`,
  reset: CHECK_APP,
  truncated: CHECK_APP,
  'not-http': CHECK_PORT,
  'tls-required': `Prefix the upstream with https:// ${IN_POLICY}.`,
  'tls-unsupported': `Prefix the upstream with http:// ${IN_POLICY}, or use the app's HTTPS port.`,
  'tls-handshake': 'The server must support TLS 1.2 or later, and must not require a client certificate.',
  'handshake-timeout': CHECK_PORT,
  'http2-required': `Set "protocol: http2" ${IN_POLICY}.`,
  'http2-unsupported': `Enable HTTP/2 in the app, or remove "protocol: http2" ${IN_POLICY}. gRPC always needs HTTP/2.`,
  'http2-reset': CHECK_APP,
  'certificate-untrusted': `Set "ca" to the certificate's issuer, or replace "ca" with "pin", ${IN_POLICY}.`,
  'certificate-expired': `Renew the app's certificate, or replace "ca" with "pin" ${IN_POLICY}.`,
  'certificate-name': `Set "serverName" to one of the certificate's names ${IN_POLICY}.`,
  'certificate-pin': `${REPLACED} "pin" to this fingerprint ${IN_POLICY}.`,
  'certificate-changed': `${REPLACED} "pin" to the new fingerprint ${IN_POLICY}.`,
};

const DIAL_PROBLEMS: Partial<Record<NotConnectedError['outcome'], string>> = {
  refused: 'the node refused the connection',
  unreachable: 'the agent cannot reach the node',
  'tunnel-lost': "the tunnel to the site's agent was lost",
};

/** In an app's name, the statuses of CONNECT would say that a file is deleted, or that the request is wrong. */
const APP_STATUS: Partial<Record<NotConnectedError['outcome'], number>> = {
  'no-such-leaf': 503,
  'no-such-node': 503,
  invalid: 502,
};

export const RETRY_SOON = ['Retry-After', '5'] as const;
/** Methods without side effects, which a client may repeat even if the app has received the first attempt. */
const SAFE_METHOD = /^(?:GET|HEAD|OPTIONS|TRACE|QUERY|PROPFIND|REPORT|SEARCH)$/;

/** Returns the error for a request whose tunnel was lost after the dial had succeeded. */
export function tunnelLostError(detail: string): ForwardingError {
  return new ForwardingError('tunnel-lost', `${DIAL_PROBLEMS['tunnel-lost']} (${detail})`);
}

/** Describes an error for the client and the log. Returns undefined for an internal error. */
export function describeAppFailure(error: unknown, request: AppRequest | undefined): AppFailure | undefined {
  if (error instanceof HttpStatusError) {
    const headers: HeaderList = Object.entries(error.headers).map(([name, value]) => [name, String(value)]);
    return {
      status: error.status,
      text: `${error.message}\n`,
      headers: [...headers, ['Xylem-Outcome', error.status < 500 ? 'denied' : 'unavailable']],
      cause: 'unavailable',
      detail: error.message,
    };
  }
  const described = describeUpstreamFailure(error, request);
  const failure = described && withRetryAfter(described, request?.exchange.method ?? '');
  if (failure === undefined || request?.authMethod === 'sign-in') return failure;
  // Visitors learn only the cause. The details name nodes and certificates, and quote what the server has sent.
  if (failure.status >= 500)
    return { ...failure, text: `Cannot forward the request to the app (${failure.cause}). Try again later.\n` };
  return failure.status === 403
    ? { ...failure, text: 'Access to this app is restricted. Ask its publisher.\n' }
    : failure;
}

/** Adds `Retry-After` if the app is temporarily unavailable, unless the request may already have changed something. */
function withRetryAfter(failure: AppFailure, method: string): AppFailure {
  const isRepeatable = failure.status === 503 || (failure.cause === 'tunnel-lost' && SAFE_METHOD.test(method));
  return isRepeatable ? { ...failure, status: 503, headers: [...failure.headers, RETRY_SOON] } : failure;
}

function describeUpstreamFailure(error: unknown, request: AppRequest | undefined): AppFailure | undefined {
  if (error instanceof ForwardingError) return upstreamFailure(error.status, error.failure, error.message, request);
  if (!(error instanceof NotConnectedError)) return undefined;
  const { status: connectStatus, reason } = rejectionForOutcome(error.outcome, error.message);
  const status = APP_STATUS[error.outcome] ?? connectStatus;
  const problem = DIAL_PROBLEMS[error.outcome];
  if (problem !== undefined) return upstreamFailure(status, error.outcome, `${problem} (${reason})`, request);
  const headers: HeaderList = [['Xylem-Outcome', error.outcome]];
  return {
    status,
    text: `${reason}\n`,
    headers,
    // Giving the user access would not help, so the error page must not advise that.
    cause: error.reason === 'agent-too-old' ? error.reason : error.outcome,
    detail: reason,
  };
}

function upstreamFailure(
  status: number,
  cause: keyof typeof REMEDIES,
  detail: string,
  request: AppRequest | undefined,
): AppFailure {
  // Omit the remedy for published apps: their clients are anonymous, and the remedies refer to a policy entry that
  // published apps do not have.
  const isListed = request?.authMethod === 'sign-in';
  const upstream = isListed ? formatTarget(request.app) : 'the app';
  const remedy = isListed ? REMEDIES[cause] : undefined;
  const text = `Cannot forward the request to ${upstream}: ${detail}.\n${remedy === undefined ? '' : `${remedy}\n`}`;
  return { status, text, headers: [['Xylem-Outcome', cause]], cause, detail };
}
