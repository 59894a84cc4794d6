import { errors } from 'jose';
import type { JWTPayload, JWTVerifyOptions } from 'jose';
import { GOOGLE_ISSUER } from '../../config/oidc-settings.ts';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { loginRefused } from './oidc-error.ts';
import { TENANT_PLACEHOLDER } from './oidc-provider.ts';
import type { OidcProvider } from './oidc-provider.ts';

export interface IdTokenExpectations {
  readonly clientIds: readonly string[];
  readonly nonce: string;
  /**
   * Whether the token came directly from the provider. If so, an unknown signing key means that the provider has
   * rotated its keys.
   */
  readonly isFromProvider: boolean;
}

/** The claims of a verified ID token. `iss` is in the form that the provider publishes. */
export type IdTokenClaims = JWTPayload & { readonly iss: string; readonly sub: string };

const DEFAULT_CLOCK_SKEW_MS = 60_000;
/** Maximum age of an ID token, which allows time for the user to finish logging in. */
const MAX_AGE_S = 600;
const MAX_SUBJECT = 512;
/** Minimum interval between key fetches caused by tokens with an unknown key, because anyone can send such a token. */
const KEY_COOLDOWN_MS = 30_000;
const JWE_PARTS = 5;

/** Verifies the JWTs that one OpenID provider signs. Methods reject with an OidcError. */
export class IdTokenVerifier {
  readonly #settings: OidcSettings;
  readonly #provider: OidcProvider;

  constructor(settings: OidcSettings, provider: OidcProvider) {
    this.#settings = settings;
    this.#provider = provider;
  }

  /** Verifies an ID token (OpenID Connect Core 3.1.3.7), and checks that the token's tenant or domain is allowed. */
  async verify(token: string, { clientIds, nonce, isFromProvider }: IdTokenExpectations): Promise<IdTokenClaims> {
    const claims = await this.#verifyJwt('ID token', token, isFromProvider, {
      audience: [...clientIds],
      maxTokenAge: MAX_AGE_S,
      requiredClaims: ['iss', 'sub', 'exp', 'iat', 'nonce'],
    });
    const iss = await this.#checkIssuer(claims);
    if (claims['nonce'] !== nonce)
      throw loginRefused('the ID token was issued for a different login attempt; log in again');
    // A token with several audiences must name the authorized party.
    const { azp, sub } = claims;
    if (([claims.aud].flat().length > 1 || azp !== undefined) && !clientIds.some((id) => id === azp))
      throw loginRefused('the ID token was issued to a different client');
    if (typeof sub !== 'string' || sub === '' || sub.length > MAX_SUBJECT)
      throw loginRefused('the ID token has a missing or invalid subject');
    checkOrganization(claims, this.#settings);
    return { ...claims, iss, sub };
  }

  /** Verifies a signed userinfo response (OpenID Connect Core 5.3.2). */
  verifyUserinfo(token: string, issuer: string, clientId: string): Promise<JWTPayload> {
    return this.#verifyJwt('userinfo response', token, true, { issuer, audience: clientId });
  }

  async #verifyJwt(what: string, token: string, isFromProvider: boolean, checks: JWTVerifyOptions) {
    if (token.split('.').length === JWE_PARTS)
      throw loginRefused(`the ${what} is encrypted; turn off encryption for this client at the provider`);
    const clockTolerance = (this.#settings.clockSkewMs ?? DEFAULT_CLOCK_SKEW_MS) / 1_000;
    const maxAgeMs = isFromProvider ? 0 : KEY_COOLDOWN_MS;
    try {
      return await this.#provider.keys.verify(token, { ...checks, clockTolerance }, maxAgeMs);
    } catch (error) {
      throw error instanceof errors.JOSEError ? loginRefused(describeJwtError(what, error)) : error;
    }
  }

  async #checkIssuer({ iss, tid }: JWTPayload): Promise<string> {
    const { issuer } = await this.#provider.metadata();
    const expected = issuer.replace(TENANT_PLACEHOLDER, () => String(tid));
    // Google documents that its tokens may name the issuer without the scheme.
    if (iss === expected || (issuer === GOOGLE_ISSUER && `https://${iss}` === issuer)) return expected;
    throw loginRefused("the ID token's iss failed validation");
  }
}

/**
 * Checks the token's tenant or domain. Google and Entra ID sign tokens for all their customers with the same keys, so
 * the signature alone does not identify the organization.
 */
function checkOrganization({ hd, tid }: JWTPayload, { hostedDomains, tenants }: OidcSettings): void {
  if (tenants !== undefined && !isListed(tid, tenants))
    throw loginRefused('your account belongs to a tenant that is not in oidc.tenants; log in with another account');
  if (hostedDomains !== undefined && !hostedDomains.includes('*') && !isListed(hd, hostedDomains))
    throw loginRefused('your account is not managed by a domain in oidc.hostedDomains; log in with your work account');
}

function isListed(value: unknown, allowed: readonly string[]): boolean {
  return typeof value === 'string' && allowed.some((entry) => entry.toLowerCase() === value.toLowerCase());
}

/** Names the failed check without revealing the token's contents. */
function describeJwtError(what: string, error: errors.JOSEError): string {
  if (error instanceof errors.JWTExpired)
    return `the ${what} has expired; log in again${describeClockSkew(error.payload)}`;
  if (error instanceof errors.JWTClaimValidationFailed) {
    const skew = ['iat', 'nbf'].includes(error.claim) ? describeClockSkew(error.payload) : '';
    return `the ${what}'s ${error.claim} failed validation${skew}`;
  }
  const unsigned = `the ${what} is not signed by the OpenID provider`;
  return error instanceof errors.JOSEAlgNotAllowed
    ? `${unsigned} with an asymmetric key; select an RSA or EC signing key at the provider`
    : unsigned;
}

function describeClockSkew({ iat }: JWTPayload): string {
  if (typeof iat !== 'number') return '';
  const seconds = Math.round(iat - Date.now() / 1_000);
  const when = `${Math.abs(seconds)} s ${seconds > 0 ? 'in the future' : 'ago'}`;
  return ` (issued ${when} by the registry's clock; check both clocks, or raise oidc.clockSkewMs)`;
}
