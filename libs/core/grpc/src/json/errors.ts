import { status as Status } from '@grpc/grpc-js';
import { explain, formatExplanation, suggest } from '@xylem/base';
import type { Explanation, Remedy } from '@xylem/base';
import { OUTCOME_UNKNOWN, StatusError } from '../errors.ts';

/** Every error code of the JSON API, and its HTTP status. See "Errors" in docs/reference/api.md. */
export const JSON_ERROR_STATUS = {
  invalid: 400,
  unauthenticated: 401,
  denied: 403,
  'not-found': 404,
  'method-not-allowed': 405,
  exists: 409,
  conflict: 409,
  'too-large': 413,
  'unsupported-media-type': 415,
  'too-many': 429,
  'headers-too-large': 431,
  internal: 500,
  unavailable: 503,
  'outcome-unknown': 503,
} as const;

type JsonErrorCode = keyof typeof JSON_ERROR_STATUS;

/** An error response of the JSON API. The message is safe to show to the caller. */
export class JsonApiError extends Error {
  override readonly name = 'JsonApiError';
  readonly code: JsonErrorCode;
  readonly headers: Readonly<Record<string, string>>;
  readonly explanation: Explanation | undefined;

  constructor(code: JsonErrorCode, problem: string | Explanation, headers: Readonly<Record<string, string>> = {}) {
    super(typeof problem === 'string' ? problem : formatExplanation(problem));
    this.explanation = typeof problem === 'string' ? undefined : problem;
    this.code = code;
    this.headers = code === 'too-many' || code === 'unavailable' ? { 'retry-after': '1', ...headers } : headers;
  }
}

const CODE_OF_STATUS: ReadonlyMap<number, JsonErrorCode> = new Map([
  [Status.INVALID_ARGUMENT, 'invalid'],
  [Status.OUT_OF_RANGE, 'invalid'],
  [Status.UNAUTHENTICATED, 'unauthenticated'],
  [Status.PERMISSION_DENIED, 'denied'],
  [Status.NOT_FOUND, 'not-found'],
  [Status.UNIMPLEMENTED, 'not-found'],
  [Status.ALREADY_EXISTS, 'exists'],
  [Status.ABORTED, 'conflict'],
  [Status.FAILED_PRECONDITION, 'conflict'],
  [Status.RESOURCE_EXHAUSTED, 'too-many'],
  [Status.UNAVAILABLE, 'unavailable'],
  [Status.DEADLINE_EXCEEDED, 'unavailable'],
]);
/**
 * Maps reason codes that are more specific than their gRPC status. The status cannot change, because older clients
 * depend on it.
 */
const CODE_OF_REASON: ReadonlyMap<string | undefined, JsonErrorCode> = new Map([
  [OUTCOME_UNKNOWN, 'outcome-unknown'],
  ['not-found', 'not-found'],
  ['too-many', 'too-many'],
  ['too-large', 'too-large'],
  ['revoked', 'unauthenticated'],
  ['deactivated', 'unauthenticated'],
]);
/** A gRPC client chooses these remedies by the reason code, which a JSON response does not have. */
const REMEDY_OF_REASON: ReadonlyMap<string | undefined, Remedy | string> = new Map<string, Remedy | string>([
  ['revoked', suggest('sign-in', '', '', 'log in again: xylem login')],
  ['deactivated', 'your account is disabled or was removed, so ask an administrator'],
]);

/** Returns undefined for an unexpected error, whose details must not reach the caller. */
export function toJsonApiError(error: unknown): JsonApiError | undefined {
  if (error instanceof JsonApiError) return error;
  if (!(error instanceof StatusError)) return undefined;
  const code = CODE_OF_REASON.get(error.reason) ?? CODE_OF_STATUS.get(error.code) ?? 'internal';
  const remedy = REMEDY_OF_REASON.get(error.reason);
  return new JsonApiError(
    code,
    remedy === undefined ? (error.explanation ?? error.detail) : explain(error.detail, remedy),
  );
}
