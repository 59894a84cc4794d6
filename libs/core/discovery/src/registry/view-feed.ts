import type { ClaimKey, MembershipAndClaims, ViewDelta } from '../proxy/registry-types.ts';
import type { ProxyId } from '@xylem/base';
import type { ClusterView, ViewChanges } from './cluster-view.ts';
import type { Reactor } from './reactor.ts';
import type { RegisteredState, MemberSession, MemberSessionTable } from './session.ts';

/**
 * Streams the view to every registered session: a full view first, then one delta per event that changes members or
 * claims. A session that misses deltas because of backpressure receives a new full view.
 *
 * With `tunnelsPerAgent`, a root proxy that can locate sites by itself receives only its own claims.
 */
export class ViewFeed {
  readonly #reactor: Reactor;
  readonly #view: ClusterView;
  readonly #sessions: MemberSessionTable;
  readonly #members = new Set<ProxyId>();
  readonly #claims = new Map<string, ClaimKey>();
  /** Last revision with a visible change. */
  #revision: bigint | undefined;
  #repeating = false;

  constructor(reactor: Reactor, view: ClusterView, sessions: MemberSessionTable) {
    this.#reactor = reactor;
    this.#view = view;
    this.#sessions = sessions;
  }

  get revision(): bigint | undefined {
    return this.#revision;
  }

  changed(changes: ViewChanges): void {
    for (const proxy of changes.seenMembers) this.#members.add(proxy);
    for (const [key, claim] of changes.claims) this.#claims.set(key, claim);
  }

  /** Makes the next `flush` send a delta even if nothing has changed. */
  repeat(): void {
    this.#repeating = true;
  }

  /** Sends pending deltas and full views. Call it after every event. */
  flush(): void {
    if (this.#revision === undefined) this.#begin();
    else if (this.#repeating || this.#members.size > 0 || this.#claims.size > 0) this.#sendDelta(this.#revision);
    this.#repeating = false;
    this.#sendFull();
  }

  #begin(): void {
    this.#members.clear();
    this.#claims.clear();
    this.#revision = this.#view.revision;
  }

  #sendDelta(from: bigint): void {
    const delta = this.#view.delta(from, this.#members, this.#claims);
    const isForAll = this.#repeating || this.#members.size > 0;
    const affected = new Set([...this.#claims.values()].map(({ proxy }) => proxy));
    this.#members.clear();
    this.#claims.clear();
    this.#revision = delta.to;
    for (const session of this.#sessions.unbound()) {
      if (session.feed !== 'current') continue;
      const only = findClaimFilter(session);
      if (only !== undefined && !isForAll && !affected.has(only)) continue;
      if (!session.flowing) {
        session.feed = 'stale';
        continue;
      }
      const own = only === undefined ? delta : narrowDelta(delta, session.viewRevision, only);
      session.viewRevision = delta.to;
      this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'viewDeltaReceived', delta: own } });
    }
  }

  #sendFull(): void {
    const revision = this.#revision;
    const waiting = this.#sessions.unbound().filter((session) => session.feed === 'stale' && session.flowing);
    if (revision === undefined) return;
    let complete: MembershipAndClaims | undefined;
    for (const session of waiting) {
      if (!this.#knows(session.attached)) continue;
      const only = findClaimFilter(session);
      const view = only === undefined ? (complete ??= this.#view.full(revision)) : this.#view.full(revision, only);
      session.viewRevision = revision;
      session.feed = 'current';
      this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'viewReceived', view } });
    }
  }

  /** Reports whether the view includes this registration. A root proxy's first view must contain its own record. */
  #knows(attached: RegisteredState | undefined): boolean {
    if (attached === undefined) return false;
    return this.#view.member(attached.hello.proxy)?.incarnation === attached.incarnation;
  }
}

/** Returns the root proxy whose claims the session receives, or undefined if it receives all claims. */
function findClaimFilter({ hello }: MemberSession): ProxyId | undefined {
  return hello?.tunnelsPerAgent === undefined ? undefined : hello.proxy;
}

function narrowDelta(delta: ViewDelta, from: bigint, only: ProxyId): ViewDelta {
  const isOwn = ({ proxy }: ClaimKey): boolean => proxy === only;
  return { ...delta, from, claims: delta.claims.filter(isOwn), removedClaims: delta.removedClaims.filter(isOwn) };
}
