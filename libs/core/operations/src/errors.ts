import { status as Status } from '@grpc/grpc-js';
import { explain } from '@xylem/base';
import type { Explanation, Remedy } from '@xylem/base';
import type { MfaChallenge } from '@xylem/api';

/** Every error code, with its HTTP status and its gRPC status. See "Enrolment" in docs/reference/protocol.md. */
const STATUSES = {
  invalid: [400, Status.INVALID_ARGUMENT],
  'token-refused': [401, Status.PERMISSION_DENIED],
  'certificate-refused': [401, Status.PERMISSION_DENIED],
  'login-refused': [401, Status.PERMISSION_DENIED],
  'id-token-refused': [401, Status.PERMISSION_DENIED],
  'id-token-expired': [401, Status.PERMISSION_DENIED],
  'id-token-replayed': [401, Status.PERMISSION_DENIED],
  'mfa-required': [401, Status.PERMISSION_DENIED],
  denied: [403, Status.PERMISSION_DENIED],
  'token-mismatch': [403, Status.PERMISSION_DENIED],
  'user-disabled': [403, Status.PERMISSION_DENIED],
  'wrong-password': [403, Status.PERMISSION_DENIED],
  'password-required': [403, Status.PERMISSION_DENIED],
  'device-login-off': [403, Status.PERMISSION_DENIED],
  'mfa-expired': [403, Status.PERMISSION_DENIED],
  'mfa-reauthenticate': [403, Status.PERMISSION_DENIED],
  'mfa-refused': [403, Status.PERMISSION_DENIED],
  'mfa-stale': [403, Status.PERMISSION_DENIED],
  'mfa-missing': [403, Status.FAILED_PRECONDITION],
  'sign-on-required': [403, Status.FAILED_PRECONDITION],
  'login-too-old': [403, Status.UNAUTHENTICATED],
  revoked: [403, Status.FAILED_PRECONDITION],
  absent: [403, Status.FAILED_PRECONDITION],
  unknown: [404, Status.UNIMPLEMENTED],
  'not-found': [404, Status.NOT_FOUND],
  'code-unknown': [404, Status.NOT_FOUND],
  'no-single-sign-on': [404, Status.FAILED_PRECONDITION],
  exists: [409, Status.ALREADY_EXISTS],
  'name-taken': [409, Status.ALREADY_EXISTS],
  conflict: [409, Status.ABORTED],
  replaced: [409, Status.ABORTED],
  behind: [409, Status.FAILED_PRECONDITION],
  'code-expired': [410, Status.FAILED_PRECONDITION],
  'code-used': [410, Status.FAILED_PRECONDITION],
  'too-large': [413, Status.RESOURCE_EXHAUSTED],
  'approval-required': [428, Status.FAILED_PRECONDITION],
  'too-many': [429, Status.RESOURCE_EXHAUSTED],
  internal: [500, Status.INTERNAL],
  unavailable: [503, Status.UNAVAILABLE],
  'approval-pending': [503, Status.UNAVAILABLE],
} as const;

export type RegistryErrorCode = keyof typeof STATUSES;

export interface RegistryErrorOptions extends ErrorOptions {
  /** Overrides the error code's default HTTP status. */
  readonly status?: number;
  /** The Retry-After header, in seconds. */
  readonly retryAfter?: number;
  /** The Allow header of a 405 response. */
  readonly allow?: string;
  /** With `mfa-required`, the challenge that the login must answer. */
  readonly challenge?: MfaChallenge;
  /** Refines the code or the gRPC status. See `StatusError.reason`. */
  readonly reason?: string;
}

const RETRY_AFTER_S = 2;

/** The registry rejected or could not complete a request. The message and remedy are safe to show to the client. */
export class RegistryRequestError extends Error {
  override readonly name = 'RegistryRequestError';
  readonly code: RegistryErrorCode;
  /** How to fix the problem, or an empty string. */
  readonly remedy: string;
  /** The message and the remedy as fields. */
  readonly explanation: Explanation;
  readonly status: number;
  readonly retryAfter: number | undefined;
  readonly allow: string | undefined;
  readonly challenge: MfaChallenge | undefined;
  readonly reason: string | undefined;

  constructor(
    code: RegistryErrorCode,
    message: string,
    remedy: Remedy | string = '',
    options: RegistryErrorOptions = {},
  ) {
    super(message, options);
    this.code = code;
    this.remedy = typeof remedy === 'string' ? remedy : remedy.text;
    this.explanation = explain(message, remedy);
    this.status = options.status ?? STATUSES[code][0];
    this.retryAfter = options.retryAfter ?? (code === 'unavailable' ? RETRY_AFTER_S : undefined);
    this.allow = options.allow;
    this.challenge = options.challenge;
    this.reason = options.reason;
  }

  get grpcStatus(): Status {
    return STATUSES[this.code][1];
  }
}

/**
 * Returns the error for a request that names something that does not exist. The public API answers it with 404. Other
 * clients see `code`, on which their exit statuses depend.
 */
export function notFoundError(
  code: 'invalid' | 'absent',
  message: string,
  remedy: Remedy | string = '',
): RegistryRequestError {
  return new RegistryRequestError(code, message, remedy, { reason: 'not-found' });
}

export function invalidError(message: string, remedy: Remedy | string): RegistryRequestError {
  return new RegistryRequestError('invalid', message, remedy);
}
