import type { EnrolmentRejectionCode } from '@xylem/pki';

/** Error codes of the admin API and the enrolment API. See "Enrolment" in docs/reference/protocol.md. */
export type RegistryErrorCode =
  | EnrolmentRejectionCode
  | 'certificate-refused'
  | 'unavailable'
  | 'behind'
  | 'exists'
  | 'conflict'
  | 'denied';

/** The registry rejected or could not complete a request. The message and remedy are safe to show to the client. */
export class RegistryRequestError extends Error {
  readonly code: RegistryErrorCode;
  /** How to fix the problem, or an empty string. */
  readonly remedy: string;

  constructor(code: RegistryErrorCode, message: string, remedy = '', options?: ErrorOptions) {
    super(message, options);
    this.name = 'RegistryRequestError';
    this.code = code;
    this.remedy = remedy;
  }
}
