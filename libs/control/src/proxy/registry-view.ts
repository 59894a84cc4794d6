import type { Snapshot, Statement } from '../shared/gossip.ts';
import { canonicalText, MAX_PROXIES, normalise } from '../shared/gossip-view.ts';
import type { LeafId, ProxyId } from '@xylem/base';
import type { ClaimKey, Member, MemberClaim, View, ViewDelta } from './registry-types.ts';

/** A root proxy that has a recorded claim of a leaf cluster. */
export interface Holder {
  readonly proxy: string;
  /** False while that root proxy drains. */
  readonly isReady: boolean;
}

/** Claims in one view: 4,096 proxies would have them for 128 leaf clusters each. About 200 bytes each. */
const MAX_CLAIMS = 524_288;

/** Membership and claims as one session told them, kept exact by deltas. */
export class RegistryView {
  readonly #members = new Map<ProxyId, Member>();
  /** By leaf cluster, then by proxy: a dial looks one leaf cluster up. */
  readonly #claims = new Map<LeafId, Map<ProxyId, MemberClaim>>();
  #claimCount = 0;
  #revision: bigint;
  /** The newest statement about the members, and the revision it is of: gossip goes out as it was signed. */
  #signed: { readonly revision: bigint; readonly statement: Statement } | undefined;

  /** Throws RangeError when the view is beyond its bounds. */
  constructor(view: View) {
    this.#revision = view.revision;
    this.#sign(view.revision, view.statement);
    for (const member of view.members) this.#members.set(member.record.id, member);
    for (const claim of view.claims) this.#addClaim(claim);
    this.#checkBounds();
  }

  get revision(): bigint {
    return this.#revision;
  }

  /** False when the delta does not start here: the view is then unchanged, and a new one is needed. */
  apply(delta: ViewDelta): boolean {
    if (delta.from !== this.#revision || delta.to < delta.from) return false;
    for (const proxy of delta.removedMembers) this.#members.delete(proxy);
    for (const member of delta.members) this.#members.set(member.record.id, member);
    for (const key of delta.removedClaims) this.#removeClaim(key);
    for (const claim of delta.claims) this.#addClaim(claim);
    this.#revision = delta.to;
    if (delta.members.length + delta.removedMembers.length > 0) this.#signed = undefined;
    this.#sign(delta.to, delta.statement);
    this.#checkBounds();
    return true;
  }

  member(proxy: ProxyId): Member | undefined {
    return this.#members.get(proxy);
  }

  /** Sorted by id. */
  members(): readonly Member[] {
    return [...this.#members.values()].sort((a, b) => (a.record.id < b.record.id ? -1 : 1));
  }

  /** Claims of one leaf cluster by members of this view, sorted by proxy. */
  claimsOf(leaf: LeafId): readonly MemberClaim[] {
    const claims = [...(this.#claims.get(leaf)?.values() ?? [])].filter((claim) => this.#members.has(claim.proxy));
    return claims.sort((a, b) => (a.proxy < b.proxy ? -1 : 1));
  }

  holdersOf(leaf: string, except: string): readonly Holder[] {
    return this.claimsOf(leaf as LeafId).flatMap(({ proxy }) => {
      const member = proxy === except ? undefined : this.member(proxy);
      return member === undefined ? [] : { proxy, isReady: member.record.state === 'ready' };
    });
  }

  /** Every claim, in no order. */
  allClaims(): readonly MemberClaim[] {
    return [...this.#claims.values()].flatMap((claims) => [...claims.values()]);
  }

  /** Leaf clusters with at least one claim, sorted. */
  leaves(): readonly LeafId[] {
    return [...this.#claims.keys()].sort();
  }

  /** The membership alone, as gossip. */
  snapshot(): Snapshot {
    const proxies = normalise([...this.#members.values()].map((member) => member.record));
    return { revision: this.#revision, proxies, ...this.#signed };
  }

  /** Equal for equal membership and equal statements about it, whatever the claims. */
  membershipText(): string {
    return `${canonicalText(this.snapshot().proxies)}\n${this.#signed?.statement ?? ''}`;
  }

  #sign(revision: bigint, statement: Statement | undefined): void {
    if (statement !== undefined) this.#signed = { revision, statement };
  }

  #addClaim(claim: MemberClaim): void {
    let claims = this.#claims.get(claim.leaf);
    if (claims === undefined) {
      claims = new Map();
      this.#claims.set(claim.leaf, claims);
    }
    if (!claims.has(claim.proxy)) this.#claimCount += 1;
    claims.set(claim.proxy, claim);
  }

  #removeClaim(key: ClaimKey): void {
    const claims = this.#claims.get(key.leaf);
    if (claims?.delete(key.proxy) === true) this.#claimCount -= 1;
    if (claims?.size === 0) this.#claims.delete(key.leaf);
  }

  #checkBounds(): void {
    if (this.#members.size > MAX_PROXIES) throw new RangeError(`a view of more than ${MAX_PROXIES} root proxies`);
    if (this.#claimCount > MAX_CLAIMS) throw new RangeError(`a view of more than ${MAX_CLAIMS} claims`);
  }
}
