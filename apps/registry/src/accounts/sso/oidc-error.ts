import { toPrintableAscii } from '@xylem/base';

/** Clients display error messages of up to this many printable ASCII characters. */
const MAX_MESSAGE = 300;

/** A single sign-on failed. The message is one line that is safe to show to the user. */
export class OidcError extends Error {
  override readonly name = 'OidcError';
  /** `unavailable` means that the provider is unreachable or misconfigured, so a later attempt may succeed. */
  readonly kind: 'refused' | 'unavailable';

  constructor(kind: OidcError['kind'], detail: string, options?: ErrorOptions) {
    super(toPrintableAscii(detail.replaceAll(/\s+/g, ' '), MAX_MESSAGE), options);
    this.kind = kind;
  }
}

export function loginRefused(detail: string): OidcError {
  return new OidcError('refused', detail);
}

export function providerUnavailable(detail: string, cause?: unknown): OidcError {
  return new OidcError('unavailable', `the OpenID provider cannot be used: ${detail}`, { cause });
}
