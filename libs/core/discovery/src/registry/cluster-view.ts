import type { FencingToken, Incarnation, LeafId, ProxyId } from '@xylem/base';
import type { KeyValue, StoreEvent } from '@xylem/store/types';
import type { ClaimKey, Member, MemberClaim, MembershipAndClaims, ViewDelta } from '../proxy/registry-types.ts';
import { MEMBERSHIP_PREFIX, claimKey, parseKey, decodeClaim, decodeMember, pickPlacement } from './records.ts';
import type { MemberRecord } from './records.ts';
import type { MemberTransition, ViewTransition } from './types.ts';

export interface MemberEntry {
  readonly record: MemberRecord;
  readonly incarnation: Incarnation;
  readonly kv: KeyValue;
}

/** Changes caused by one batch of store events. */
export interface ViewChanges {
  readonly members: Set<ProxyId>;
  /** Members whose change is visible to root proxies. */
  readonly seenMembers: Set<ProxyId>;
  /** Members that disappeared without draining first. */
  readonly lostMembers: Set<ProxyId>;
  readonly claims: Map<string, ClaimKey>;
  /** In the order of the store's events. */
  readonly transitions: ViewTransition[];
  /** Keys whose values cannot be decoded. These records are treated as absent. */
  readonly malformed: string[];
}

export function readMember(kv: KeyValue): MemberEntry | undefined {
  const record = decodeMember(kv.value);
  return record && { record, incarnation: kv.createRevision as Incarnation, kv };
}

export function readClaim(key: ClaimKey, kv: KeyValue): MemberClaim | undefined {
  const record = decodeClaim(kv.value);
  const token = kv.createRevision as FencingToken;
  return record && { ...key, ...record, incarnation: record.incarnation as Incarnation, token };
}

/** This replica's copy of the member and claim records under one prefix, exact as of `revision`. */
export class ClusterView {
  readonly #prefix: string;
  /** All records, including malformed ones. */
  readonly #kvs = new Map<string, KeyValue>();
  readonly #members = new Map<ProxyId, MemberEntry>();
  readonly #claims = new Map<string, MemberClaim>();
  readonly #claimsPerLeaf = new Map<LeafId, number>();
  #revision = 0n;

  constructor(prefix: string = MEMBERSHIP_PREFIX) {
    this.#prefix = prefix;
  }

  /** Store revision of the view, or zero before the first list. */
  get revision(): bigint {
    return this.#revision;
  }

  get claimCount(): number {
    return this.#claims.size;
  }

  member(proxy: ProxyId): MemberEntry | undefined {
    return this.#members.get(proxy);
  }

  claimsOf(leaf: LeafId): number {
    return this.#claimsPerLeaf.get(leaf) ?? 0;
  }

  /** Whether the agent holds a claim on any root proxy. It scans all claims, unless the leaf cluster has none. */
  holdsClaim(leaf: LeafId, agent: string): boolean {
    return (
      this.claimsOf(leaf) > 0 && [...this.#claims.values()].some((each) => each.leaf === leaf && each.agent === agent)
    );
  }

  /** Replaces everything with a complete list as of `revision`. */
  replace(kvs: readonly KeyValue[], revision: bigint): ViewChanges {
    const listed = new Set(kvs.map(({ key }) => key));
    const gone = [...this.#kvs.keys()].filter((key) => !listed.has(key));
    const events = [
      ...gone.map((key) => ({ type: 'delete', key, modRevision: revision }) as const),
      ...kvs.map((kv) => ({ type: 'put', kv }) as const),
    ];
    this.#revision = 0n;
    return this.advance(events, revision);
  }

  /** Applies watch events, which must be complete revisions in order, up to `revision`. */
  advance(events: readonly StoreEvent[], revision: bigint): ViewChanges {
    const changes: ViewChanges = {
      members: new Set(),
      seenMembers: new Set(),
      lostMembers: new Set(),
      claims: new Map(),
      transitions: [],
      malformed: [],
    };
    for (const event of events) {
      if (event.type === 'delete') this.#put(event.key, undefined, changes);
      else if (!isSame(event.kv, this.#kvs.get(event.kv.key))) this.#put(event.kv.key, event.kv, changes);
    }
    if (revision > this.#revision) this.#revision = revision;
    return changes;
  }

  /** Returns the members, sorted by name. */
  members(): readonly Member[] {
    return [...this.#members].sort(byKey).map(([proxy, entry]) => viewMember(proxy, entry));
  }

  /**
   * Returns the full view, labelled with `revision`, the last revision at which members or claims changed.
   *
   * @param only Limits the claims to those of one root proxy.
   */
  full(revision: bigint, only?: ProxyId): MembershipAndClaims {
    const claims = [...this.#claims].filter(([, { proxy }]) => only === undefined || proxy === only);
    return { revision, members: this.members(), claims: claims.sort(byKey).map(([, claim]) => claim) };
  }

  /** Builds the delta from revision `from` to the current one, given the members and claims that changed. */
  delta(from: bigint, members: ReadonlySet<ProxyId>, claims: ReadonlyMap<string, ClaimKey>): ViewDelta {
    const proxies = [...members].sort();
    const changed = [...claims].sort(byKey);
    return {
      from,
      to: this.revision,
      members: proxies.flatMap((proxy) => {
        const entry = this.#members.get(proxy);
        return entry === undefined ? [] : [viewMember(proxy, entry)];
      }),
      removedMembers: proxies.filter((proxy) => !this.#members.has(proxy)),
      claims: changed.flatMap(([key]) => this.#claims.get(key) ?? []),
      removedClaims: changed.filter(([key]) => !this.#claims.has(key)).map(([, claim]) => claim),
    };
  }

  /** Updates a key, or deletes it if `kv` is undefined. */
  #put(text: string, kv: KeyValue | undefined, changes: ViewChanges): void {
    const key = parseKey(text, this.#prefix);
    if (key.kind === 'foreign') return;
    if (kv !== undefined) this.#kvs.set(text, kv);
    else if (!this.#kvs.delete(text)) return;
    const isKnown =
      key.kind === 'member' ? this.#putMember(key.proxy, kv, changes) : this.#putClaim(key.claim, kv, changes);
    if (kv !== undefined && !isKnown) changes.malformed.push(text);
  }

  #putMember(proxy: ProxyId, kv: KeyValue | undefined, changes: ViewChanges): boolean {
    const before = this.#members.get(proxy);
    const entry = kv && readMember(kv);
    if (entry === undefined) this.#members.delete(proxy);
    else this.#members.set(proxy, entry);
    changes.members.add(proxy);
    if (entry !== undefined) changes.lostMembers.delete(proxy);
    else if (before?.record.draining === false) changes.lostMembers.add(proxy);
    const isReplaced = before?.incarnation !== entry?.incarnation;
    const add = (kind: MemberTransition['kind'], { incarnation, record }: MemberEntry): void => {
      changes.transitions.push({ kind, proxy, registration: `${incarnation} ${record.nonce}` });
    };
    if (before && isReplaced) add(before.record.draining ? 'left' : 'lost', before);
    if (entry && isReplaced) add('joined', entry);
    if (entry?.record.draining && (isReplaced || !before?.record.draining)) add('draining', entry);
    const [old, now] = [before, entry].map((each) => each && JSON.stringify(viewMember(proxy, each), bigintsAsText));
    if (old !== now) changes.seenMembers.add(proxy);
    return entry !== undefined;
  }

  #putClaim(of: ClaimKey, kv: KeyValue | undefined, changes: ViewChanges): boolean {
    const key = claimKey(of);
    const claim = kv && readClaim(of, kv);
    const before = this.#claims.get(key);
    if (before) changes.transitions.push({ kind: 'released', ...of, agent: before.agent });
    if (claim) changes.transitions.push({ kind: 'claimed', ...of, agent: claim.agent });
    const added = Number(claim !== undefined) - Number(before !== undefined);
    this.#claimsPerLeaf.set(of.leaf, this.claimsOf(of.leaf) + added);
    if (this.claimsOf(of.leaf) === 0) this.#claimsPerLeaf.delete(of.leaf);
    if (claim === undefined) this.#claims.delete(key);
    else this.#claims.set(key, claim);
    changes.claims.set(key, of);
    return claim !== undefined;
  }
}

/** Compares values as well as revisions, because a restored store may have different data at the same revision. */
function isSame(kv: KeyValue, known: KeyValue | undefined): boolean {
  return (
    known?.modRevision === kv.modRevision &&
    known.createRevision === kv.createRevision &&
    known.lease === kv.lease &&
    known.value === kv.value
  );
}

function viewMember(proxy: ProxyId, { record, incarnation }: MemberEntry): Member {
  const { draining, peerAddress, tunnelAddress, nonce, software, site } = record;
  return {
    record: { id: proxy, incarnation, state: draining ? 'draining' : 'ready' },
    peerAddress,
    tunnelAddress,
    instanceNonce: nonce,
    software,
    ...(site !== undefined && { site }),
    ...pickPlacement(record),
  };
}

function bigintsAsText(_key: string, value: unknown): unknown {
  return typeof value === 'bigint' ? String(value) : value;
}

function byKey([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
