/** Why a request could not be forwarded. The names appear in logs and in the `Xylem-Outcome` header. */
export type ForwardingFailure =
  | 'bad-request'
  | 'unsupported-request'
  | 'too-many-requests'
  | 'response-timeout'
  | 'closed'
  | 'reset'
  | 'tunnel-lost'
  | 'not-http'
  | 'tls-required'
  | 'http2-required'
  | 'invalid-status'
  | 'invalid-header'
  | 'headers-too-large'
  | 'invalid-length'
  | 'invalid-transfer-encoding'
  | 'invalid-chunk'
  | 'truncated'
  | 'unexpected-upgrade'
  | 'too-many-interim-responses'
  | 'tls-unsupported'
  | 'tls-handshake'
  | 'handshake-timeout'
  | 'certificate-untrusted'
  | 'certificate-expired'
  | 'certificate-name'
  | 'certificate-pin'
  | 'certificate-changed'
  | 'http2-unsupported'
  | 'http2-reset';

const STATUS: Partial<Record<ForwardingFailure, number>> = {
  'bad-request': 400,
  'unsupported-request': 501,
  'too-many-requests': 503,
  'response-timeout': 504,
  'handshake-timeout': 504,
};

/** A request that could not be forwarded. The message is one line and is suitable for users. */
export class ForwardingError extends Error {
  readonly failure: ForwardingFailure;
  readonly status: number;

  constructor(failure: ForwardingFailure, message: string) {
    super(message);
    this.name = 'ForwardingError';
    this.failure = failure;
    this.status = STATUS[failure] ?? 502;
  }
}

/** Carries the error of a dial whose stream may already be in use. `HttpForwarder.forward` rejects with its cause. */
export class UpstreamDialError extends ForwardingError {
  /** @param isServerFault Whether the dial failed at the server, rather than at a rule, a limit or a tunnel. */
  constructor(cause: unknown, isServerFault: boolean) {
    super(isServerFault ? 'reset' : 'tunnel-lost', 'the connection to the server could not be opened');
    this.cause = cause;
  }
}
