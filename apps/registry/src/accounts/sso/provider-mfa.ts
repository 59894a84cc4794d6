import { GOOGLE_ISSUER } from '../../config/oidc-settings.ts';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import type { ProviderAuthentication } from './oidc-identity.ts';
import type { OidcProviderMetadata } from './oidc-provider.ts';

/** Methods of RFC 8176 that prove possession of a device or key. */
const POSSESSION: ReadonlySet<string> = new Set(['otp', 'hwk', 'swk', 'sc', 'sms', 'tel']);
/** Methods that prove knowledge or a biometric trait. */
const KNOWLEDGE_OR_TRAIT: ReadonlySet<string> = new Set(['pwd', 'pin', 'fpt', 'face', 'iris', 'retina', 'vbm']);

/** A `max_age` of one year. It makes the provider report `auth_time` without asking the user for anything. */
const ANY_AGE_S = '31536000';

const GOOGLE_CLAIMS = JSON.stringify({ id_token: { amr: { essential: true }, auth_time: { essential: true } } });

/** Reports whether the provider can be asked to reauthenticate a signed-in user. Google cannot. */
export function supportsReauthentication({ issuer }: Pick<OidcSettings, 'issuer'>): boolean {
  return issuer !== GOOGLE_ISSUER;
}

/** Returns the parameters of an authorization request that make the provider verify and report a second factor. */
export function buildMfaParameters(
  settings: Pick<OidcSettings, 'issuer' | 'mfaAcrValues' | 'requestMfaAcr'>,
  reauthenticate: boolean,
): Readonly<Record<string, string>> {
  const { issuer, mfaAcrValues = [], requestMfaAcr = true } = settings;
  return {
    ...(supportsReauthentication(settings) && { max_age: ANY_AGE_S }),
    // Send both parameters: only `max_age` obliges the provider to report `auth_time`, but Authentik ignores
    // `max_age=0` and needs `prompt`.
    ...(reauthenticate && { max_age: '0' }),
    ...(reauthenticate && supportsReauthentication(settings) && { prompt: 'login' }),
    ...(requestMfaAcr && mfaAcrValues.length > 0 && { acr_values: mfaAcrValues.join(' ') }),
    ...(issuer === GOOGLE_ISSUER && { claims: GOOGLE_CLAIMS }),
  };
}

/**
 * Returns when the user last presented a credential to the provider, or undefined if the provider cannot be made to tell.
 * Returns 0 if it could have told but did not, because whoever is at the browser can remove `max_age` from the URL.
 */
export function readAuthenticationTime(
  authTimeMs: number | undefined,
  provider: Pick<OidcProviderMetadata, 'issuer' | 'claims_supported'>,
): number | undefined {
  if (!supportsReauthentication(provider)) return undefined;
  return authTimeMs ?? (provider.claims_supported?.includes('auth_time') === true ? 0 : undefined);
}

/**
 * Returns when the provider verified a second factor, in Unix milliseconds, or undefined if the provider reports none.
 * If the token has no `auth_time`, returns 0. That value satisfies `requireMfa`, but is too old for any rule's `mfa`.
 */
export function readProviderMfa(
  { amr, acr, authTimeMs = 0 }: ProviderAuthentication,
  { mfaAmrValues, mfaAcrValues = [] }: Pick<OidcSettings, 'mfaAmrValues' | 'mfaAcrValues'>,
  nowMs: number,
): number | undefined {
  // One method alone, such as a code sent by email, is a single factor.
  const isMultiple = amr.some((one) => POSSESSION.has(one)) && amr.some((one) => KNOWLEDGE_OR_TRAIT.has(one));
  const byMethod = mfaAmrValues?.some((one) => amr.includes(one)) ?? (amr.includes('mfa') || isMultiple);
  const byClass = acr !== undefined && mfaAcrValues.includes(acr);
  return byMethod || byClass ? Math.max(0, Math.min(authTimeMs, nowMs)) : undefined;
}
