import { DISTRUSTED_BEFORE_MS, REVOCATIONS_PREFIX, TRUST_KEY, listRootNames } from '@xylem/pki';
import type { SiteLabels } from '@xylem/policy/labels';
import { MAX_POLICY_LIFETIME_MS, StatementError } from '@xylem/pki/statements';
import type { LeafPolicy, LeafPolicyForm, StatementSigner } from '@xylem/pki/statements';
import {
  isShareSite,
  listCheckedUpstreams,
  slicePolicyForLeaf,
  mergeGroupMembers,
  selectUserLogins,
} from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { ActivePolicy, AccessSnapshot } from '../policy/active-policy.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import type { RunningShares } from '../shares/running-shares.ts';
import { selectAgentRevocations } from '../../certificates/identities/agent-revocations.ts';
import { readDistrustedRoots } from '../../certificates/ca/distrusted-roots.ts';

export interface LeafPolicySignerDeps {
  readonly signer: Pick<StatementSigner, 'leafPolicy' | 'revocationList'>;
  readonly policy: Pick<ActivePolicy, 'rules'>;
  readonly shares: Pick<RunningShares, 'bySite'>;
  readonly mirror: Pick<StoreMirror, 'get' | 'under' | 'behindMs' | 'revision'>;
  /** The configured lifetime of a login. */
  readonly userTtlMs: number;
  /** Monotonic clock in milliseconds. Defaults to `performance.now()`. */
  readonly now?: () => number;
}

export interface LeafPolicyStatement {
  readonly statement: string;
  readonly validMs: number;
  /** The time since signing. Set if a cached statement answers a root proxy's first request for this leaf policy. */
  readonly ageMs?: number;
}

interface Signed {
  readonly statement: string;
  /** The leaf cluster's labels at the time of signing. */
  readonly labels?: SiteLabels | undefined;
  /** Signing time on the monotonic clock. */
  readonly signedAt: number;
  /** Signing time on the wall clock, against which agents check the statement's validity. */
  readonly signedAtMs: number;
  readonly expiresAt: number;
}

/**
 * How long a signed statement is cached. All root proxies get the same statement, so each agent verifies it only once.
 */
const CACHE_TTL_MS = 60_000;
/**
 * Cache lifetime for a root proxy's first request for a leaf policy, equal to the renewal interval. It avoids signing
 * again whenever agents move to another root proxy.
 */
const FIRST_REQUEST_TTL_MS = 300_000;

/** Signs and caches the part of the policy that each leaf cluster's agents enforce. */
export class LeafPolicySigner {
  readonly #deps: LeafPolicySignerDeps;
  readonly #signed = new Map<string, Signed>();
  #revocationList: Signed | undefined;
  /** The inputs of the cached statements. The cache is cleared when they change. */
  #rules: AccessSnapshot | undefined;
  #records: readonly string[] = [];
  #trust: string | undefined;
  #distrusted = '';
  #fullPolicy: Policy | undefined;
  #revoked: ReadonlyMap<string, number> = new Map();

  constructor(deps: LeafPolicySignerDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the signed policy of a leaf cluster. Its validity is reduced by the time that the store has been
   * unreachable, down to a `validMs` of 0. Throws a StatementError if the policy is too large.
   */
  get(leaf: string, form: LeafPolicyForm = 'current', isFirst = false): LeafPolicyStatement {
    const { mirror } = this.#deps;
    this.#refresh();
    const now = this.#now();
    const key = `${form} ${leaf}`;
    const known = this.#signed.get(key);
    const { siteLabels } = this.#deps.policy.rules.policy;
    const labels = siteLabels?.get(leaf);
    if (known !== undefined && known.labels === labels) {
      const [ageMs, cached] = [ageOf(known, now), withRemainingValidity(known, now)];
      if (ageMs < CACHE_TTL_MS) return cached;
      // Do not reuse a statement after the wall clock was set back, because agents would reject it as not yet valid.
      const isReusable =
        Date.now() >= known.signedAtMs && cached.validMs > MAX_POLICY_LIFETIME_MS - FIRST_REQUEST_TTL_MS;
      if (isFirst && isReusable && ageMs < FIRST_REQUEST_TTL_MS) return { ...cached, ageMs };
    }
    const validMs = Math.floor(MAX_POLICY_LIFETIME_MS - mirror.behindMs);
    if (validMs < 1_000 || this.#rules === undefined) return { statement: '', validMs: 0 };
    this.#fullPolicy ??= mergeGroupMembers(this.#rules.policy, this.#rules.groups);
    const { version: policyVersion } = this.#rules;
    const policy = slicePolicyForLeaf({ ...this.#fullPolicy, siteLabels, shares: this.#deps.shares.bySite }, leaf);
    const content = { leaf, revision: mirror.revision, policyVersion, policy, revoked: this.#revoked };
    const statement = this.#sign(content, this.#rules, validMs, form);
    const signed = { statement, labels, signedAt: now, signedAtMs: Date.now(), expiresAt: now + validMs };
    // Each run of a share has a new site, so caching their policies would make the cache grow without bound.
    if (!isShareSite(leaf)) this.#signed.set(key, signed);
    return withRemainingValidity(signed, now);
  }

  /** Whether the site belongs to a share that is not running. */
  isEndedShare(leaf: string): boolean {
    return isShareSite(leaf) && !this.#deps.shares.bySite.has(leaf);
  }

  /** Returns the signed revocation list that all leaf clusters share. It has the same lifetime as a leaf policy. */
  getRevocationList(): LeafPolicyStatement {
    const { mirror, signer } = this.#deps;
    this.#refresh();
    const [known, now] = [this.#revocationList, this.#now()];
    if (known !== undefined && ageOf(known, now) < CACHE_TTL_MS) return withRemainingValidity(known, now);
    const validMs = Math.floor(MAX_POLICY_LIFETIME_MS - mirror.behindMs);
    if (validMs < 1_000) return { statement: '', validMs: 0 };
    const statement = signer.revocationList({ revision: mirror.revision, revoked: this.#revoked }, validMs);
    this.#revocationList = { statement, signedAt: now, signedAtMs: Date.now(), expiresAt: now + validMs };
    return { statement, validMs };
  }

  #now(): number {
    return this.#deps.now?.() ?? performance.now();
  }

  #sign(content: LeafPolicy, rules: AccessSnapshot, validMs: number, form: LeafPolicyForm): string {
    const { signer } = this.#deps;
    const userLogins = selectUserLogins(content.policy, rules.userLogins);
    const sign = (extras: Partial<Policy>): string =>
      signer.leafPolicy({ ...content, policy: { ...content.policy, ...extras } }, validMs, form);
    // If the policy is too large to sign, omit the apps' health checks, and then the per-user logins. Agents then check
    // only the rules' logins.
    const checkedUpstreams = listCheckedUpstreams(rules.policy, content.leaf);
    for (const extras of [{ userLogins, checkedUpstreams }, { userLogins }]) {
      try {
        return sign(extras);
      } catch (error) {
        if (!(error instanceof StatementError)) throw error;
      }
    }
    return sign({});
  }

  /** Returns the time before which agents refuse a user's logins. It may be later than the user's own revocation. */
  findCutoffMs(user: string): number {
    this.#refresh();
    return this.#revoked.get(`user/${user}`) ?? 0;
  }

  #refresh(): void {
    const { policy, mirror } = this.#deps;
    const records = mirror.under(REVOCATIONS_PREFIX);
    const trust = mirror.get(TRUST_KEY);
    const distrusted = readDistrustedRoots(mirror);
    const isSameStore = records === this.#records && trust === this.#trust && distrusted === this.#distrusted;
    if (this.#rules !== undefined && hasSameRules(policy.rules, this.#rules) && isSameStore) return;
    this.#signed.clear();
    this.#revocationList = undefined;
    this.#fullPolicy = undefined;
    this.#rules = policy.rules;
    this.#records = records;
    this.#trust = trust;
    this.#distrusted = distrusted;
    const roots = listRootNames(distrusted).map((root) => [root, DISTRUSTED_BEFORE_MS] as const);
    this.#revoked = new Map([...selectAgentRevocations(records, Date.now() - this.#deps.userTtlMs), ...roots]);
  }
}

/** Whether two snapshots yield the same leaf policies, apart from those of leaf clusters whose labels differ. */
function hasSameRules(a: AccessSnapshot, b: AccessSnapshot): boolean {
  return (
    a.version === b.version &&
    a.groups === b.groups &&
    a.userLogins === b.userLogins &&
    a.policy.rules === b.policy.rules &&
    (a.policy.siteLabels === undefined) === (b.policy.siteLabels === undefined)
  );
}

function ageOf({ signedAt, signedAtMs }: Signed, now: number): number {
  return Math.floor(Math.max(now - signedAt, Math.abs(Date.now() - signedAtMs)));
}

function withRemainingValidity({ statement, expiresAt }: Signed, now: number): LeafPolicyStatement {
  return { statement, validMs: Math.max(0, Math.floor(expiresAt - now)) };
}
