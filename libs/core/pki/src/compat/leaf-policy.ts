/** The legacy form of a leaf policy: a policy that release 0.2 can read, and extra names in the `revoked` list. */
import { addMfaLoginRules, canonicalPolicy, decodeMfaRules, encodeMfaRules } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { decodeDatabaseTerms, encodeDatabaseTerms, isDatabaseTerm } from './database-terms.ts';
import { decodeExpiringRules, encodeExpiringRules } from './expiring-rules.ts';
import { decodeRecordingTerms, encodeRecordingTerms, isRecordingTerm } from './recording-terms.ts';
import type { RevokedEntry } from './recording-terms.ts';

/** Encodes the `policy` and `revoked` fields of a signed leaf policy in the legacy format. */
export function encodeLegacyClaims(
  { policy, leaf, revoked }: { policy: Policy; leaf: string; revoked: Iterable<RevokedEntry> },
  pack: (json: string) => string,
): { readonly policy: string; readonly revoked: readonly RevokedEntry[] } {
  return {
    policy: pack(canonicalPolicy(encodeExpiringRules(encodeMfaRules(addMfaLoginRules(policy)), leaf))),
    revoked: [...revoked, ...encodeRecordingTerms(policy), ...encodeDatabaseTerms(policy, pack)],
  };
}

export function decodeLegacyPolicy(
  { policy, aud, revoked }: { policy: Policy; aud: string; revoked: readonly RevokedEntry[] },
  unpack: (text: string) => Policy | undefined,
): Policy {
  const withRules = decodeMfaRules(decodeExpiringRules(policy, aud));
  return decodeDatabaseTerms(decodeRecordingTerms(withRules, revoked), revoked, unpack);
}

/** Whether an entry of `revoked` is a real revocation rather than an encoded part of the policy. */
export function isRevocation(entry: RevokedEntry): boolean {
  return !isRecordingTerm(entry) && !isDatabaseTerm(entry);
}
