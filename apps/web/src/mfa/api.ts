/** The WebAuthn options for requesting an assertion from one of the user's passkeys. */
export interface PasskeyPrompt {
  readonly challenge: string;
  readonly rpId: string;
  readonly credentials: readonly string[];
}

/** A registry's request for a second factor. */
export interface FactorChallenge {
  readonly ticket: string;
  readonly hasTotp: boolean;
  readonly hasRecoveryCodes: boolean;
  readonly passkey?: PasskeyPrompt;
  /**
   * Set if answering the challenge enrols an authenticator app. `qr` is the QR code, as one string of 0s and 1s per
   * row.
   */
  readonly enrolment?: { readonly secret: string; readonly uri: string; readonly qr: readonly string[] };
}

export interface FactorResult {
  readonly recoveryCodes?: readonly string[];
}
