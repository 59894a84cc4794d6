import type { Target } from '@xylem/base';
import { findMfaDenial } from '@xylem/policy';
import type { DialAuthorizer } from './authorizer.ts';
import type { AuthenticatedUser } from './principal.ts';

/**
 * Returns a denial message if the target requires second-factor verification and the login's last one is too old.
 *
 * The agent enforces this requirement on each dial. The root proxy also checks it, for two reasons: to prompt the user
 * before dialling, and to keep an unverified login from reusing a connection that another login opened.
 */
export async function checkSecondFactor(
  authorizer: Pick<DialAuthorizer, 'mfaRequirement'>,
  { user, lastMfaAt }: Pick<AuthenticatedUser, 'user' | 'lastMfaAt'>,
  { leaf, node, port }: Target,
  app?: string,
): Promise<string | undefined> {
  const mfa = authorizer.mfaRequirement({ user, leaf, node, port, app });
  return mfa && findMfaDenial(mfa, { leaf, node, port, app }, await lastMfaAt(mfa.maxAgeMs), Date.now());
}
