import { REVOCATIONS_PREFIX, decodeRevocation } from '@xylem/trust/pki';
import type { RevocationRecord } from '@xylem/trust/pki';
import { MAX_POLICY_LIFETIME_MS } from '@xylem/trust/tokens';
import type { StatementSigner } from '@xylem/trust/tokens';
import { sliceFor, withMembers } from '@xylem/trust/policy';
import type { Policy } from '@xylem/trust/policy';
import type { PolicyInForce, Rules } from './active-policy.ts';
import type { Mirror } from '../state/mirror.ts';

export interface LeafPolicyParts {
  readonly signer: Pick<StatementSigner, 'leafPolicy'>;
  readonly policy: Pick<PolicyInForce, 'rules'>;
  readonly mirror: Pick<Mirror, 'under' | 'behindMs' | 'revision'>;
  /** Monotonic milliseconds. Default: `performance.now()`. */
  readonly now?: () => number;
}

export interface SignedPolicy {
  readonly statement: string;
  readonly validMs: number;
}

interface Signed {
  readonly statement: string;
  /** Signing time on the monotonic clock. */
  readonly signedAt: number;
  readonly endsAt: number;
}

/** How long a signed statement is reused. Root proxies then share one, which each agent verifies only once. */
const SHARED_MS = 60_000;
/** Only the newest revocations are included. They expire with the certificates, so there are normally few. */
const MAX_REVOKED = 1_000;
/** Matches the kinds of identity that agents authenticate. */
const MET_BY_AGENTS = /^(?:user|proxy|login)\//;

/** Signs and caches the part of the policy that each leaf cluster's agents enforce. */
export class LeafPolicies {
  readonly #parts: LeafPolicyParts;
  readonly #signed = new Map<string, Signed>();
  /** The inputs of the cached statements. The cache is cleared when they change. */
  #rules: Rules | undefined;
  #records: readonly string[] = [];
  #whole: Policy | undefined;
  #revoked: ReadonlyMap<string, number> = new Map();

  constructor(parts: LeafPolicyParts) {
    this.#parts = parts;
  }

  /**
   * Returns the signed policy of a leaf cluster. Its validity is reduced by the time that the store has been
   * unreachable, down to a `validMs` of 0. Throws a StatementError if the policy is too large.
   */
  get(leaf: string): SignedPolicy {
    const { signer, mirror } = this.#parts;
    this.#look();
    const now = (this.#parts.now ?? performance.now.bind(performance))();
    const known = this.#signed.get(leaf);
    if (known !== undefined && now - known.signedAt < SHARED_MS) return told(known, now);
    const validMs = Math.floor(MAX_POLICY_LIFETIME_MS - mirror.behindMs);
    if (validMs < 1_000 || this.#rules === undefined) return { statement: '', validMs: 0 };
    this.#whole ??= withMembers(this.#rules.policy, this.#rules.groups);
    const { version: policyVersion } = this.#rules;
    const policy = sliceFor(this.#whole, leaf);
    const statement = signer.leafPolicy(
      { leaf, revision: mirror.revision, policyVersion, policy, revoked: this.#revoked },
      validMs,
    );
    const signed = { statement, signedAt: now, endsAt: now + validMs };
    this.#signed.set(leaf, signed);
    return told(signed, now);
  }

  #look(): void {
    const { policy, mirror } = this.#parts;
    const records = mirror.under(REVOCATIONS_PREFIX);
    if (policy.rules === this.#rules && records === this.#records) return;
    this.#signed.clear();
    this.#whole = undefined;
    this.#rules = policy.rules;
    this.#records = records;
    this.#revoked = revokedIn(records);
  }
}

function told({ statement, endsAt }: Signed, now: number): SignedPolicy {
  return { statement, validMs: Math.max(0, Math.floor(endsAt - now)) };
}

function revokedIn(records: readonly string[]): ReadonlyMap<string, number> {
  const met = records
    .map(decodeRevocation)
    .filter((record): record is RevocationRecord => record !== undefined && MET_BY_AGENTS.test(record.identity));
  const newest = met.toSorted((a, b) => b.beforeMs - a.beforeMs).slice(0, MAX_REVOKED);
  return new Map(newest.map(({ identity, beforeMs }) => [identity, beforeMs]));
}
