import { createHash } from 'node:crypto';
import { quote, toPrintableAscii } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { RegistryErrorCode } from '@xylem/operations/errors';
import { decodeJwt, errors } from 'jose';
import type { JWTPayload } from 'jose';
import { isUnknownKey } from '../sso/signing-keys.ts';
import type { SigningKeys } from '../sso/signing-keys.ts';
import { findClaimMismatches } from './workload-claims.ts';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';
import { OidcError } from '../sso/oidc-error.ts';
import { IssuerKeyCache } from './workload-issuers.ts';

/** An authentic ID token, and the rules that it satisfies. */
export interface MatchedIdToken {
  readonly rules: readonly [WorkloadRuleRecord, ...WorkloadRuleRecord[]];
  readonly issuer: string;
  readonly subject: string;
  /**
   * Identifies the token. The hash covers only the signed part, because an ECDSA signature can be altered and stay
   * valid.
   */
  readonly hash: string;
  /** The time after which no registry accepts the token, in Unix milliseconds. */
  readonly unusableAtMs: number;
}

const CLOCK_TOLERANCE_S = 60;
/** A used token is remembered until it expires, so the remaining lifetime of a token must be bounded. */
const MAX_REMAINING_DAYS = 7;
const MAX_MESSAGE = 300;
const SEE_RULES = 'an administrator can compare the token with the rules: xylem workload-rules ls';

/** Verifies the ID tokens of workloads and matches them against rules. */
export class WorkloadTokenVerifier {
  readonly #keys = new IssuerKeyCache();

  /**
   * Rejects with a RegistryRequestError unless the token satisfies at least one rule. Errors quote the token's own
   * claims, and never the values that a rule expects.
   *
   * @param purpose Describes what the candidate rules grant, such as `for site berlin`.
   */
  async match(token: string, candidates: readonly WorkloadRuleRecord[], purpose: string): Promise<MatchedIdToken> {
    const payload = decodeUnverified(token);
    const { iss: issuer = '', sub: subject = '', exp = 0, aud = [] } = payload;
    const trusting = candidates.filter((rule) => rule.issuer === issuer);
    if (trusting.length === 0)
      throw refusal(`no workload rule ${purpose} trusts the issuer ${formatClaim(issuer)}`, SEE_RULES);
    const verified = await this.#filterBySignature(token, trusting);
    if (exp * 1_000 - Date.now() > MAX_REMAINING_DAYS * 86_400_000)
      throw refusal(`the ID token is valid for more than ${MAX_REMAINING_DAYS} days`, 'request a short-lived token');
    const audiences = [aud].flat();
    const addressed = verified.filter(({ audience }) => audiences.includes(audience));
    if (addressed.length === 0)
      throw refusal(
        `the ID token's audience is ${formatClaim(audiences)}, which no workload rule ${purpose} accepts`,
        SEE_RULES,
      );
    const results = addressed.map((rule) => ({ rule, mismatches: findClaimMismatches(rule.claims, payload) }));
    const [first, ...others] = results.flatMap(({ rule, mismatches }) => (mismatches.length === 0 ? [rule] : []));
    if (first === undefined) {
      const [closest] = results.toSorted((a, b) => a.mismatches.length - b.mismatches.length);
      const { claim = '', values = [] } = closest?.mismatches[0] ?? {};
      const found = values.length === 0 ? 'is missing' : `is ${formatClaim(values)}`;
      throw refusal(
        `no workload rule accepts the ID token of ${formatClaim(subject)}: its claim ${claim} ${found}`,
        SEE_RULES,
      );
    }
    const hash = createHash('sha256')
      .update(token.slice(0, token.lastIndexOf('.')))
      .digest('hex');
    // The tolerance is doubled to also cover clock skew between registries.
    return { rules: [first, ...others], issuer, subject, hash, unusableAtMs: (exp + 2 * CLOCK_TOLERANCE_S) * 1_000 };
  }

  /**
   * Returns the rules whose own key set verifies the token. Kubernetes clusters often share an issuer name, so a
   * signature that one rule trusts proves nothing for another rule.
   */
  async #filterBySignature(
    token: string,
    rules: readonly WorkloadRuleRecord[],
  ): Promise<readonly WorkloadRuleRecord[]> {
    const sources = [...Map.groupBy(rules, (rule) => this.#keys.of(rule)).keys()];
    const failures = new Map(
      await Promise.all(sources.map(async (keys) => [keys, await findFailure(token, keys)] as const)),
    );
    const trusted = new Set(sources.filter((keys) => failures.get(keys) === undefined));
    if (trusted.size > 0) return rules.filter((rule) => trusted.has(this.#keys.of(rule)));
    const all = [...failures.values()];
    throw toRefusal(all.find((error) => !isUnknownKey(error)) ?? all[0]);
  }
}

function decodeUnverified(token: string): JWTPayload {
  try {
    const payload = decodeJwt(token);
    if (typeof payload.iss === 'string' && typeof payload.sub === 'string' && payload.sub !== '') return payload;
  } catch {
    // Fall through to the error below, which also covers a malformed token.
  }
  throw refusal('the ID token is not a JWT with the claims iss and sub', '');
}

/** Returns why the keys do not verify the token's signature and validity period, or undefined if they do. */
async function findFailure(token: string, keys: SigningKeys): Promise<unknown> {
  try {
    await keys.verify(token, { clockTolerance: CLOCK_TOLERANCE_S, requiredClaims: ['exp'] });
    return undefined;
  } catch (error) {
    return error;
  }
}

function toRefusal(error: unknown): unknown {
  if (error instanceof OidcError) return new RegistryRequestError('unavailable', error.message);
  if (error instanceof errors.JWTExpired)
    return refusal('the ID token has expired', "request a new one, and check the registry's clock", 'id-token-expired');
  if (error instanceof errors.JWTClaimValidationFailed)
    return refusal(`the ID token's ${error.claim} claim is missing or invalid`, "check the registry's clock");
  // The JWT library and Web Crypto throw these for a malformed key, or an RSA key that is too short.
  if (error instanceof TypeError || error instanceof DOMException)
    return refusal(`the issuer's signing key is unusable: ${error.message}`, 'replace the key at the issuer');
  if (!(error instanceof errors.JOSEError)) return error;
  return refusal(
    'the ID token is not signed by its issuer',
    'if the rule has pasted keys, replace it without --jwks-file so that keys are fetched, or paste the new ones',
  );
}

function formatClaim(value: unknown): string {
  return quote(Array.isArray(value) && value.length === 1 ? value[0] : value, 110);
}

function refusal(message: string, remedy: string, code: RegistryErrorCode = 'id-token-refused'): RegistryRequestError {
  return new RegistryRequestError(code, toPrintableAscii(message, MAX_MESSAGE), remedy);
}
