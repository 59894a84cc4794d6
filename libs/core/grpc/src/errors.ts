import { status as Status } from '@grpc/grpc-js';
import { describeUnknownOutcome, findOutcomeCheck, formatExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';

/** The trailer that carries `StatusError.reason` in a unary call. */
export const REASON_TRAILER = 'xylem-reason';
/** The trailer that carries `StatusError.explanation` in a unary call, as JSON. */
export const EXPLANATION_TRAILER = 'xylem-explanation-bin';

/** An error with a gRPC status. `unary` rejects with it, and handlers throw it to set the status of a call. */
export class StatusError extends Error {
  override readonly name = 'StatusError';
  /** gRPC status code. */
  readonly code: number;
  /** Human-readable message, which is sent to the peer. */
  readonly detail: string;
  /** A code that refines the status, such as `revoked`. Undefined if the peer sent none. */
  readonly reason: string | undefined;
  /** `detail` as fields. Undefined if the peer sent none. */
  readonly explanation: Explanation | undefined;

  constructor(
    code: number,
    problem: string | Explanation,
    options?: ErrorOptions & { readonly reason?: string | undefined },
  ) {
    const detail = typeof problem === 'string' ? problem : formatExplanation(problem);
    super(`${Status[code] ?? code}: ${detail}`, options);
    this.code = code;
    this.detail = detail;
    this.explanation = typeof problem === 'string' || problem.remedies.length === 0 ? undefined : problem;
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
