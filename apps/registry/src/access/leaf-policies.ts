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
  /** Monotonic. */
  readonly signedAt: number;
  readonly endsAt: number;
}

/** Root proxies that ask at the same time get the same statement, which an agent then verifies once. */
const SHARED_MS = 60_000;
/** Revocations last as long as certificates do, so that there are few; those made last are kept. */
const MAX_REVOKED = 1_000;
/** Agents meet no other identities. */
const MET_BY_AGENTS = /^(?:user|proxy|login)\//;

/** Signs what the agents of each leaf cluster decide by. */
export class LeafPolicies {
  readonly #parts: LeafPolicyParts;
  readonly #signed = new Map<string, Signed>();
  /** What `#signed` says is true as long as these are the same. */
  #rules: Rules | undefined;
  #records: readonly string[] = [];
  #whole: Policy | undefined;
  #revoked: ReadonlyMap<string, number> = new Map();

  constructor(parts: LeafPolicyParts) {
    this.#parts = parts;
  }

  /**
   * Good for less than the full time when this registry has lost the store: it says what was true then. `validMs` 0: for too long.
   * Throws a StatementError when the policy is too long.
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
