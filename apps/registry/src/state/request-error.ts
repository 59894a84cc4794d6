import type { RefusalCode } from '@xylem/trust/pki';

/** Codes of docs/reference/protocol.md, "Enrolment", and of administration. */
export type AuthorityCode =
  | RefusalCode
  | 'certificate-refused'
  | 'unavailable'
  | 'behind'
  | 'exists'
  | 'conflict'
  | 'denied';

/** A registry refuses a request, or cannot fulfil it. Message and remedy are a line each, and safe to show. */
export class AuthorityError extends Error {
  readonly code: AuthorityCode;
  /** Empty when there is none. */
  readonly remedy: string;

  constructor(code: AuthorityCode, message: string, remedy = '', options?: ErrorOptions) {
    super(message, options);
    this.name = 'AuthorityError';
    this.code = code;
    this.remedy = remedy;
  }
}
