import { USER_NAME_RULE, normalizeUserName } from '@xylem/base';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { claimAt, readGroupsClaim } from './groups-claim.ts';
import type { OidcClaims } from './groups-claim.ts';
import type { IdTokenClaims } from './id-token.ts';
import { loginRefused } from './oidc-error.ts';
import { isEmailAddress } from '../../store/records/user-record.ts';

/** How the provider authenticated the user. These values come only from the verified ID token. */
export interface ProviderAuthentication {
  /** Authentication methods (RFC 8176), such as `pwd`, `otp` and `mfa`. Empty if the provider names none. */
  readonly amr: readonly string[];
  /** The authentication context class, whose meaning the provider defines. */
  readonly acr: string | undefined;
  /** When the user last authenticated at the provider (`auth_time`), in Unix milliseconds. */
  readonly authTimeMs: number | undefined;
}

/** A user identity from a verified ID token. */
export interface ExternalIdentity {
  readonly user: string;
  readonly issuer: string;
  readonly subject: string;
  readonly email?: string;
  /** Undefined if the groups are unknown, because the provider sent no groups claim. */
  readonly groups: readonly string[] | undefined;
  /** Whether the token was issued to `webClientId`, which means that a root proxy handled the login. */
  readonly isFromWeb: boolean;
  readonly authentication: ProviderAuthentication;
}

/** Reports whether the ID token lacks a claim that the userinfo endpoint might supply. */
export function lacksClaims(
  token: OidcClaims,
  { userClaim, groupsClaim, allowUnverifiedEmail }: OidcSettings,
): boolean {
  const needsFlag = userClaim === 'email' && allowUnverifiedEmail !== true;
  const needed = [userClaim, ...(needsFlag ? ['email_verified'] : []), ...(groupsClaim ? [groupsClaim] : [])];
  return needed.some((name) => claimAt(token, name) === undefined);
}

/**
 * Reads the user's identity. Throws an OidcError if the name or the groups cannot be trusted.
 *
 * @param fetched Claims from the provider's other endpoints. They only fill in what the ID token lacks.
 */
export function readIdentity(token: IdTokenClaims, fetched: OidcClaims, settings: OidcSettings): ExternalIdentity {
  const { amr, acr, auth_time: authTime, azp = [token.aud].flat()[0] } = token;
  return {
    user: readUser(token, fetched, settings),
    issuer: token.iss,
    subject: token.sub,
    ...readEmail([token, fetched], settings),
    groups: readGroups(token, fetched, settings),
    isFromWeb: azp !== settings.clientId,
    authentication: {
      amr: [amr].flat().filter((method) => typeof method === 'string'),
      acr: typeof acr === 'string' ? acr : undefined,
      authTimeMs: typeof authTime === 'number' ? Math.floor(authTime * 1_000) : undefined,
    },
  };
}

function readUser(token: OidcClaims, fetched: OidcClaims, settings: OidcSettings): string {
  const { userClaim, allowUnverifiedEmail = false } = settings;
  const user = claimAt(token, userClaim) ?? claimAt(fetched, userClaim);
  if (typeof user !== 'string')
    throw loginRefused(`the ID token has no ${userClaim}; see oidc.userClaim and oidc.scopes`);
  // Trust a flag such as `email_verified` only if it comes from a source that also contains the same user name.
  const sources = [token, fetched].filter((claims) => claimAt(claims, userClaim) === user);
  if (!(allowUnverifiedEmail && userClaim === 'email')) checkVerified(sources, userClaim);
  // Do not trim the name: at the provider, " alice" and "alice" may be different users.
  const name = user === user.trim() ? normalizeUserName(user) : undefined;
  if (name === undefined) throw loginRefused(`invalid user name in claim "${userClaim}"; ${USER_NAME_RULE}`);
  return name;
}

/** Returns the email address only if the provider vouches for it, because apps link accounts by it. */
function readEmail(sources: readonly OidcClaims[], { allowUnverifiedEmail }: OidcSettings): { email?: string } {
  for (const { email, xms_edov: isOwnDomain, email_verified: flag = isOwnDomain } of sources) {
    const isTrusted = flag === true || flag === 'true' || allowUnverifiedEmail === true;
    if (isTrusted && typeof email === 'string' && isEmailAddress(email)) return { email };
  }
  return {};
}

/** Many providers let users enter any email address, so an unverified one would allow impersonation. */
function checkVerified(sources: readonly OidcClaims[], userClaim: string): void {
  const isEmail = userClaim === 'email';
  // Entra ID has no email_verified. Its optional claim xms_edov states that the owner of the domain is verified.
  const names = isEmail ? ['email_verified', 'xms_edov'] : [`${userClaim}_verified`];
  const flag = sources.flatMap((claims) => names.map((name) => claimAt(claims, name))).find((it) => it !== undefined);
  // Some providers encode booleans as strings.
  if (flag === true || flag === 'true' || (flag === undefined && !isEmail)) return;
  const problem =
    flag === undefined ? 'the ID token has no email_verified claim' : `the provider has not verified ${userClaim}`;
  const optOut = isEmail ? ', or set oidc.allowUnverifiedEmail if users cannot change their address' : '';
  throw loginRefused(`${problem}; verify it at the provider, choose another oidc.userClaim${optOut}`);
}

function readGroups(token: OidcClaims, fetched: OidcClaims, settings: OidcSettings): ExternalIdentity['groups'] {
  const { groupsClaim, requireGroupsClaim, groupsFilter } = settings;
  if (groupsClaim === undefined) return [];
  const source = [token, fetched].find((claims) => claimAt(claims, groupsClaim) !== undefined);
  // If neither source lists the groups, check both for a group overage marker.
  const claimed = readGroupsClaim(source ?? { ...fetched, ...token }, groupsClaim, requireGroupsClaim, groupsFilter);
  if ('problem' in claimed) throw loginRefused(claimed.problem);
  return claimed.groups;
}
