import { reportUnconfirmedChange } from '@xylem/base';
import { sendChange } from '../changes.ts';
import { apiRequest } from '../session.ts';
import type { FactorChallenge } from '../mfa/api.ts';
import type { RegistrationChallenge } from './create-passkey.ts';
import type { LoginTarget } from './login-command.ts';

/** The signed-in user's account, as the registry describes it. */
export interface OwnAccount {
  readonly user: string;
  readonly hasPassword: boolean;
  /** The OpenID provider, or an empty string for a local user. */
  readonly issuer: string;
  readonly sshKeys: readonly { readonly fingerprint: string; readonly type: string; readonly comment: string }[];
  readonly passkeys: readonly { readonly id: string; readonly name: string; readonly addedAtMs: number }[];
  /** The state of the user's second factors. `totpAddedAtMs` is 0 if the user has no authenticator app. */
  readonly mfa?: { readonly totpAddedAtMs: number; readonly recoveryCodesLeft: number; readonly isRequired: boolean };
  /** `mfaChallenge` and `recoveryCodes` are present only in the response to the change that creates them. */
  readonly mfaChallenge?: FactorChallenge;
  readonly recoveryCodes?: readonly string[];
  /** Identifies a passkey that awaits approval on the command line. */
  readonly pendingCode?: string;
  readonly loginTarget?: LoginTarget;
  /** The WebAuthn challenge for adding a passkey. Absent if the web UI has no host name, which passkeys require. */
  readonly question?: RegistrationChallenge;
}

export async function fetchOwnAccount(): Promise<OwnAccount> {
  return (await apiRequest('POST', '/api/account', '{}')).json() as Promise<OwnAccount>;
}

export async function changeAccount(change: object, currentPassword?: string): Promise<OwnAccount> {
  const response = await sendChange('/api/account', JSON.stringify({ change, currentPassword }));
  return reportUnconfirmedChange((await response.json()) as OwnAccount);
}
