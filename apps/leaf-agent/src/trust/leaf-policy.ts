import { BACKDATE_MS, loginOf, parseIdentity } from '@xylem/trust/pki';
import { CLOCK_TOLERANCE_MS } from '@xylem/trust/tokens';
import type { LeafPolicy, StatementVerifier, VerifiedStatement } from '@xylem/trust/tokens';
import type { StreamPeer } from '@xylem/connection';

export type PolicyNews =
  /** `revoked`: root proxies whose certificates count less than before. */
  | { readonly kind: 'believed'; readonly revoked: readonly string[] }
  | { readonly kind: 'refused'; readonly detail: string };

export interface KnownPolicyOptions {
  readonly domain: string;
  readonly leaf: string;
  readonly verifier: Pick<StatementVerifier, 'leafPolicy'>;
  /** Monotonic milliseconds. Default performance.now. */
  readonly now?: () => number;
  /** Milliseconds since 1970. Default Date.now. */
  readonly wallNow?: () => number;
}

interface Known {
  readonly text: string;
  readonly signed: VerifiedStatement<LeafPolicy>;
  /** Monotonic: setting the clock back revives no expired dial. */
  readonly endsAt: number;
}

const PROXY = 'proxy/';

/**
 * What this agent decides by: the newest policy that a registry signed for its leaf cluster, whichever root proxy passed it on. One that is
 * repeated or kept back takes nothing back. What is revoked stays so when the policy has ended.
 */
export class KnownPolicy {
  readonly #options: KnownPolicyOptions;
  #known: Known | undefined;
  readonly #waiting = new Set<() => void>();

  constructor(options: KnownPolicyOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async told(text: string): Promise<PolicyNews> {
    const unchanged: PolicyNews = { kind: 'believed', revoked: [] };
    if (text === this.#known?.text) return unchanged;
    const { verifier, leaf } = this.#options;
    const signed = await verifier.leafPolicy(text);
    if (signed.kind === 'refused') return { kind: 'refused', detail: `the leaf policy was refused: ${signed.detail}` };
    if (signed.content.leaf !== leaf) return { kind: 'refused', detail: 'the leaf policy is for another leaf cluster' };
    const before = this.#known;
    if (before !== undefined && isOlder(signed, before.signed)) return unchanged;
    const endsAt = this.#now() + signed.expiresAtMs + CLOCK_TOLERANCE_MS - this.#wallNow();
    this.#known = { text, signed, endsAt };
    for (const wake of this.#waiting) wake();
    const revokedBefore = before?.signed.content.revoked;
    const worse = [...signed.content.revoked].filter(
      ([identity, beforeMs]) => identity.startsWith(PROXY) && beforeMs > (revokedBefore?.get(identity) ?? -1),
    );
    return { kind: 'believed', revoked: worse.map(([identity]) => identity) };
  }

  /** undefined: none has come yet, or the last one has ended. */
  current(): LeafPolicy | undefined {
    return this.#known !== undefined && this.#now() < this.#known.endsAt ? this.#known.signed.content : undefined;
  }

  /** Resolves when a newer one has come, after `waitMs` at the latest. */
  async newer(waitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, waitMs);
    this.#waiting.add(resolve);
    await promise;
    clearTimeout(late);
    this.#waiting.delete(resolve);
  }

  /** Whether what this identity (`user/alice`) got at that moment counts no longer. */
  isRevoked(identity: string, issuedAtMs: number): boolean {
    const revoked = this.#known?.signed.content.revoked;
    return issuedAtMs < (revoked?.get(identity) ?? 0) || revoked?.has(loginOf(identity, issuedAtMs)) === true;
  }

  /** Why this root proxy is not to be used, by the certificate that it showed last; undefined when it may be. */
  refusal(peer: Pick<StreamPeer, 'uris' | 'notBeforeMs'> | undefined): string | undefined {
    const identity = parseIdentity(peer?.uris ?? [], this.#options.domain);
    if (identity.kind !== 'proxy' || peer?.notBeforeMs === undefined) return undefined;
    // Certificates begin a fixed time before they are issued.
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

/** By the store's revision; of one revision, by when it was signed. */
function isOlder(a: VerifiedStatement<LeafPolicy>, b: VerifiedStatement<LeafPolicy>): boolean {
  const [mine, other] = [a.content.revision, b.content.revision];
  return mine === other ? a.issuedAtMs < b.issuedAtMs : mine < other;
}
