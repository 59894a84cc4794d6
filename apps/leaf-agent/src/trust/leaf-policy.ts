import { BACKDATE_MS, loginRevocationName, parseIdentity } from '@xylem/pki';
import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import type { LeafPolicy, StatementVerifier, VerifiedStatement } from '@xylem/pki/statements';
import type { StreamPeer } from '@xylem/connection';

export type PolicyUpdateResult =
  /** `revoked` lists the root proxies that this update newly revokes. */
  | { readonly kind: 'accepted'; readonly revoked: readonly string[] }
  | { readonly kind: 'refused'; readonly detail: string };

export interface LeafPolicyCacheOptions {
  readonly domain: string;
  readonly leaf: string;
  readonly verifier: Pick<StatementVerifier, 'leafPolicy'>;
  /** Returns monotonic time in milliseconds. Defaults to `performance.now`. */
  readonly now?: () => number;
  /** Returns Unix time in milliseconds. Defaults to `Date.now`. */
  readonly wallNow?: () => number;
}

interface Known {
  readonly text: string;
  readonly signed: VerifiedStatement<LeafPolicy>;
  /** Expiry on the monotonic clock, so that setting the wall clock back cannot revive an expired policy. */
  readonly endsAt: number;
  /** Arrival time on the monotonic clock. */
  readonly receivedAt: number;
}

const PROXY = 'proxy/';

/**
 * Caches the newest policy that a registry signed for this leaf cluster, whichever root proxy delivered it. A replayed
 * or delayed policy cannot roll it back. Revocations still apply after the policy expires.
 */
export class LeafPolicyCache {
  readonly #options: LeafPolicyCacheOptions;
  #known: Known | undefined;
  readonly #waiting = new Set<() => void>();

  constructor(options: LeafPolicyCacheOptions) {
    this.#options = options;
  }

  /** Verifies a signed policy and stores it unless it is older than the cached one. Never rejects. */
  async update(text: string): Promise<PolicyUpdateResult> {
    const unchanged: PolicyUpdateResult = { kind: 'accepted', revoked: [] };
    if (text === this.#known?.text) return unchanged;
    const { verifier, leaf } = this.#options;
    const signed = await verifier.leafPolicy(text);
    if (signed.kind === 'refused') return { kind: 'refused', detail: `invalid leaf policy: ${signed.detail}` };
    if (signed.content.leaf !== leaf) return { kind: 'refused', detail: 'the leaf policy is for another leaf cluster' };
    const before = this.#known;
    if (before !== undefined && isOlder(signed, before.signed)) return unchanged;
    const endsAt = this.#now() + signed.expiresAtMs + CLOCK_TOLERANCE_MS - this.#wallNow();
    this.#known = { text, signed, endsAt, receivedAt: this.#now() };
    for (const wake of this.#waiting) wake();
    const revokedBefore = before?.signed.content.revoked;
    const worse = [...signed.content.revoked].filter(
      ([identity, beforeMs]) => identity.startsWith(PROXY) && beforeMs > (revokedBefore?.get(identity) ?? -1),
    );
    return { kind: 'accepted', revoked: worse.map(([identity]) => identity) };
  }

  /** Returns the active policy, or undefined if none has been received or the last one has expired. */
  current(): LeafPolicy | undefined {
    return this.#known !== undefined && this.#now() < this.#known.endsAt ? this.#known.signed.content : undefined;
  }

  /** The signed form of the last policy received. */
  get statement(): string | undefined {
    return this.#known?.text;
  }

  /** Returns the last policy received, even if it has expired. */
  latest(): LeafPolicy | undefined {
    return this.#known?.signed.content;
  }

  /**
   * Returns the current Unix time for checking rule expiry. The result is never earlier than the policy's signing time
   * plus the time elapsed since the policy arrived, so a slow or reset clock cannot extend access.
   */
  currentTimeMs(): number {
    const known = this.#known;
    return Math.max(this.#wallNow(), known ? Math.floor(known.signed.issuedAtMs + this.#now() - known.receivedAt) : 0);
  }

  /** Calls the listener after each accepted update. */
  onUpdate(listener: () => void): void {
    this.#waiting.add(listener);
  }

  /** Resolves when a newer policy arrives, or after `waitMs`. */
  async waitForUpdate(waitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, waitMs);
    this.#waiting.add(resolve);
    await promise;
    clearTimeout(late);
    this.#waiting.delete(resolve);
  }

  /** Reports whether a credential issued to `identity` (such as `user/alice`) at the given time has been revoked. */
  isRevoked(identity: string, issuedAtMs: number): boolean {
    const revoked = this.#known?.signed.content.revoked;
    return (
      issuedAtMs < (revoked?.get(identity) ?? 0) || revoked?.has(loginRevocationName(identity, issuedAtMs)) === true
    );
  }

  /** Returns an error message if the root proxy's certificate has been revoked, and undefined otherwise. */
  refusal(peer: Pick<StreamPeer, 'uris' | 'notBeforeMs'> | undefined): string | undefined {
    const identity = parseIdentity(peer?.uris ?? [], this.#options.domain);
    if (identity.kind !== 'proxy' || peer?.notBeforeMs === undefined) return undefined;
    // Certificates are backdated, so the issue time is `notBefore` plus a fixed offset.
    const isRevoked = this.isRevoked(`${PROXY}${identity.proxy}`, peer.notBeforeMs + BACKDATE_MS);
    return isRevoked ? `the certificate of root proxy ${identity.proxy} was revoked` : undefined;
  }

  #now(): number {
    return (this.#options.now ?? performance.now.bind(performance))();
  }

  #wallNow(): number {
    return (this.#options.wallNow ?? Date.now)();
  }
}

/** Orders policies by store revision, then by signing time. */
function isOlder(a: VerifiedStatement<LeafPolicy>, b: VerifiedStatement<LeafPolicy>): boolean {
  const [mine, other] = [a.content.revision, b.content.revision];
  return mine === other ? a.issuedAtMs < b.issuedAtMs : mine < other;
}
