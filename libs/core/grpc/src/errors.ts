import { status as Status } from '@grpc/grpc-js';
import { describeUnknownOutcome, findOutcomeCheck } from '@xylem/base';

/** The trailer that carries `StatusError.reason` in a unary call. */
export const REASON_TRAILER = 'xylem-reason';

/** An error with a gRPC status. `unary` rejects with it, and handlers throw it to set the status of a call. */
export class StatusError extends Error {
  override readonly name = 'StatusError';
  /** gRPC status code. */
  readonly code: number;
  /** Human-readable message, which is sent to the peer. */
  readonly detail: string;
  /** A code that refines the status, such as `revoked`. Undefined if the peer sent none. */
  readonly reason: string | undefined;

  constructor(code: number, detail: string, options?: ErrorOptions & { readonly reason?: string | undefined }) {
    super(`${Status[code] ?? code}: ${detail}`, options);
    this.code = code;
    this.detail = detail;
    this.reason = options?.reason;
  }

  /** Whether the request was sent and may have been executed. */
  get isUnanswered(): boolean {
    return this.reason === 'unanswered';
  }
}

/** The reason code of a change that may or may not have been made. */
export const OUTCOME_UNKNOWN = 'outcome-unknown';

/** Says that the outcome is unknown if a change was not answered. Any other error is returned as it is. */
export function explainUnanswered(error: unknown, path: string, request: unknown): unknown {
  if (!(error instanceof StatusError && error.isUnanswered)) return error;
  const check = findOutcomeCheck(path, request);
  if (check === undefined) return error;
  const detail = `${error.detail || 'the connection was lost'}; ${describeUnknownOutcome(check)}`;
  return new StatusError(error.code, detail, { cause: error, reason: OUTCOME_UNKNOWN });
}
