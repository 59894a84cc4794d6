import { USER_NAME_RULE, normalizeUserName } from '@xylem/base';
import { CsrError, csrKeyFingerprint } from '@xylem/trust/pki';
import { loginNonce } from '@xylem/trust/tokens';
import { errors, jwtVerify } from 'jose';
import type { JWTPayload } from 'jose';
import { readGroupsClaim } from './groups-claim.ts';
import { OidcProvider, OidcProviderError } from '../config/oidc-settings.ts';

/** The `oidc` section of the configuration. */
export interface OidcSettings {
  readonly issuer: string;
  readonly clientId: string;
  /** The client that root proxies use for the web UI. Defaults to `clientId`. */
  readonly webClientId?: string | undefined;
  readonly userClaim: string;
  /** The claim that lists the user's groups, or undefined to ignore the provider's groups. */
  readonly groupsClaim: string | undefined;
  /** Refuse a token without the groups claim, instead of reading that as no groups. */
  readonly requireGroupsClaim?: boolean | undefined;
  readonly scopes: readonly string[];
}

/** A user identity from a verified ID token. */
export interface ExternalIdentity {
  readonly kind: 'identity';
  readonly user: string;
  readonly issuer: string;
  readonly subject: string;
  readonly groups: readonly string[];
  /** The token was issued to `webClientId`, and so to a root proxy. */
  readonly isFromWeb: boolean;
}

/** The result of verifying an ID token. `detail` is a single line that never echoes client input. */
export type IdTokenResult =
  | ExternalIdentity
  | { readonly kind: 'refused'; readonly detail: string }
  | { readonly kind: 'unavailable'; readonly detail: string };

/** Only asymmetric algorithms are accepted, which rules out `none` and signatures made with a client secret. */
const ALGORITHMS = [
  'RS256',
  'RS384',
  'RS512',
  'PS256',
  'PS384',
  'PS512',
  'ES256',
  'ES384',
  'ES512',
  'EdDSA',
  'Ed25519',
];
/** Maximum clock skew tolerated between the provider and the registry. */
const CLOCK_TOLERANCE_S = 60;
/** Maximum age of an ID token, which allows time for the user to finish logging in. */
const MAX_AGE_S = 600;
const MAX_CLAIM = 512;

/** Verifies ID tokens of one OpenID provider (OpenID Connect Core 3.1.3.7). */
export class OidcVerifier {
  readonly settings: OidcSettings;
  readonly #provider: OidcProvider;
  readonly #clients: string[];

  constructor(settings: OidcSettings, provider = new OidcProvider(settings.issuer)) {
    this.settings = settings;
    this.#provider = provider;
    this.#clients = [settings.clientId, settings.webClientId ?? settings.clientId];
  }

  /** Verifies an ID token. `request` is the PEM-encoded certificate request whose key the token must be bound to. */
  async verify(idToken: string, salt: string, request: string): Promise<IdTokenResult> {
    try {
      const { issuer, keys } = await this.#provider.metadata();
      const { payload } = await jwtVerify(idToken, keys, {
        issuer,
        audience: this.#clients,
        algorithms: ALGORITHMS,
        clockTolerance: CLOCK_TOLERANCE_S,
        maxTokenAge: MAX_AGE_S,
        requiredClaims: ['sub', 'exp', 'iat', 'nonce'],
      });
      const problem = this.#checkBinding(payload, loginNonce(await csrKeyFingerprint(request), salt));
      return problem === undefined ? this.#readIdentity(payload, issuer) : refused(problem);
    } catch (error) {
      return classifyError(error);
    }
  }

  #checkBinding(payload: JWTPayload, nonce: string): string | undefined {
    if (payload['nonce'] !== nonce) return 'the ID token was issued for a different login attempt; log in again';
    // A token with several audiences must name the authorized party.
    const audiences = Array.isArray(payload.aud) ? payload.aud.length : 1;
    const { azp } = payload;
    if ((audiences > 1 || azp !== undefined) && !this.#clients.some((client) => client === azp))
      return 'the ID token was issued to a different client';
    return undefined;
  }

  #readIdentity(payload: JWTPayload, issuer: string): IdTokenResult {
    const { userClaim, groupsClaim, requireGroupsClaim = false } = this.settings;
    const user = payload[userClaim];
    if (typeof user !== 'string')
      return refused(`the ID token has no ${userClaim}; see oidc.userClaim and oidc.scopes`);
    const unverified = checkClaimVerified(payload, userClaim);
    if (unverified !== undefined) return refused(unverified);
    // Do not trim the name: at the provider, " alice" and "alice" may be different users.
    const name = user === user.trim() ? normalizeUserName(user) : undefined;
    if (name === undefined) return refused(`invalid user name in claim "${userClaim}"; ${USER_NAME_RULE}`);
    const subject = payload.sub ?? '';
    if (subject === '' || subject.length > MAX_CLAIM) return refused('the ID token has a missing or invalid subject');
    const claimed =
      groupsClaim === undefined ? { groups: [] } : readGroupsClaim(payload, groupsClaim, requireGroupsClaim);
    if ('problem' in claimed) return refused(claimed.problem);
    const isFromWeb = (payload['azp'] ?? [payload.aud].flat()[0]) !== this.settings.clientId;
    return { kind: 'identity', user: name, issuer, subject, groups: claimed.groups, isFromWeb };
  }
}

/**
 * Returns why the user claim cannot be trusted, if it cannot. Many providers let users enter any email address, so an
 * unverified one would allow impersonation. Some providers encode booleans as strings.
 */
function checkClaimVerified(payload: JWTPayload, userClaim: string): string | undefined {
  const verified = payload[`${userClaim}_verified`];
  if (verified === true || verified === 'true') return undefined;
  if (verified === undefined && userClaim !== 'email') return undefined;
  if (verified !== undefined) return `the provider has not verified ${userClaim}`;
  return 'the ID token has no email_verified claim; configure the provider to send it, or choose another oidc.userClaim';
}

/** Converts a verification error to a result that names the failed check without revealing the token's contents. */
function classifyError(error: unknown): IdTokenResult {
  if (error instanceof OidcProviderError) return unavailable(error.message);
  if (error instanceof CsrError) return refused(error.message);
  if (error instanceof errors.JWKSTimeout) return unavailable('the OpenID provider did not respond');
  // jose throws a generic JOSEError for a non-200 or non-JSON response, and fetch a TypeError for a network failure.
  if (
    error instanceof errors.JWKSInvalid ||
    (error instanceof errors.JOSEError && error.code === errors.JOSEError.code) ||
    (error instanceof TypeError && error.message === 'fetch failed')
  )
    return unavailable("cannot read the OpenID provider's signing keys");
  if (error instanceof errors.JWTExpired) return refused('the ID token has expired; log in again');
  if (error instanceof errors.JWTClaimValidationFailed) {
    return refused(`the ID token's ${/^[a-z]{1,10}$/.test(error.claim) ? error.claim : 'claims'} failed validation`);
  }
  if (error instanceof errors.JOSEError) return refused('the ID token is not signed by the OpenID provider');
  throw error;
}

function refused(detail: string): IdTokenResult {
  return { kind: 'refused', detail };
}

function unavailable(detail: string): IdTokenResult {
  return { kind: 'unavailable', detail };
}
