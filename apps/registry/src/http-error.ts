import type { MfaChallenge } from '@xylem/api';
import { AuditError } from '@xylem/audit';
import { RegistryRequestError } from './errors.ts';
import type { RegistryErrorCode } from './errors.ts';
import { StoreDownError } from './store/registry-store.ts';

/** An error response of the enrolment API. `message` and `remedy` never echo client input. */
export class EnrolmentHttpError extends Error {
  readonly status: number;
  readonly code: string;
  readonly remedy: string;
  /** Value of the Retry-After header in seconds, if any. */
  readonly retryAfter: number | undefined;

  constructor(status: number, code: string, message: string, remedy: string, retryAfter?: number) {
    super(message);
    this.name = 'EnrolmentHttpError';
    this.status = status;
    this.code = code;
    this.remedy = remedy;
    this.retryAfter = retryAfter;
  }
}

/**
 * Indicates that a login has passed its first factor and must answer a second-factor challenge. The error message is
 * displayed only by older clients that do not support challenges.
 */
export class MfaRequiredError extends EnrolmentHttpError {
  readonly challenge: MfaChallenge;

  constructor(challenge: MfaChallenge) {
    super(
      401,
      'mfa-required',
      'this login needs a second factor, which this version of Xylem does not support',
      'upgrade it',
    );
    this.challenge = challenge;
  }
}

const STATUS: Readonly<Record<RegistryErrorCode, number>> = {
  invalid: 400,
  'token-refused': 401,
  'token-mismatch': 403,
  'certificate-refused': 401,
  revoked: 403,
  replaced: 409,
  absent: 403,
  'name-taken': 409,
  behind: 409,
  exists: 409,
  conflict: 409,
  denied: 403,
  unavailable: 503,
};

const RETRY_AFTER_S = 2;

/** Converts an error thrown by a route to an error response. Returns undefined for internal errors. */
export function toEnrolmentHttpError(error: unknown): EnrolmentHttpError | undefined {
  if (error instanceof EnrolmentHttpError) return error;
  if (error instanceof RegistryRequestError) {
    const retryAfter = error.code === 'unavailable' ? RETRY_AFTER_S : undefined;
    return new EnrolmentHttpError(STATUS[error.code], error.code, error.message, error.remedy, retryAfter);
  }
  if (error instanceof StoreDownError) {
    return new EnrolmentHttpError(503, 'unavailable', 'the store is unavailable', 'try again', RETRY_AFTER_S);
  }
  if (error instanceof AuditError) {
    const message = 'cannot issue credentials because the audit log is not writable';
    return new EnrolmentHttpError(503, 'unavailable', message, 'try again', RETRY_AFTER_S);
  }
  return undefined;
}
