import type { ClaimKey, RegistryReply } from '../proxy/registry-types.ts';
import type { ProxyId } from '@xylem/base';
import type { ClusterView, ViewChanges } from './cluster-view.ts';
import type { Reactor } from './reactor.ts';
import type { RegisteredState, MemberSessionTable } from './session.ts';

/**
 * Streams the view to every registered session: a full view first, then one delta per event that changes members or
 * claims. A session that misses deltas because of backpressure receives a new full view.
 */
export class ViewFeed {
  readonly #reactor: Reactor;
  readonly #view: ClusterView;
  readonly #sessions: MemberSessionTable;
  readonly #members = new Set<ProxyId>();
  readonly #claims = new Map<string, ClaimKey>();
  /** Last revision with a visible change, which is the revision of every up-to-date session. */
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
    const message = { type: 'viewDeltaReceived', delta } as const;
    this.#members.clear();
    this.#claims.clear();
    this.#revision = delta.to;
    for (const session of this.#sessions.all()) {
      if (session.feed !== 'current') continue;
      if (!session.flowing) {
        session.feed = 'stale';
        continue;
      }
      this.#reactor.emit({ type: 'send', session: session.id, message });
    }
  }

  #sendFull(): void {
    const revision = this.#revision;
    const waiting = this.#sessions.all().filter((session) => session.feed === 'stale' && session.flowing);
    if (revision === undefined) return;
    let message: RegistryReply | undefined;
    for (const session of waiting) {
      if (!this.#knows(session.attached)) continue;
      message ??= { type: 'viewReceived', view: this.#view.full(revision) };
      session.feed = 'current';
      this.#reactor.emit({ type: 'send', session: session.id, message });
    }
  }

  /** Reports whether the view includes this registration. A root proxy's first view must contain its own record. */
  #knows(attached: RegisteredState | undefined): boolean {
    if (attached === undefined) return false;
    return this.#view.member(attached.hello.proxy)?.incarnation === attached.incarnation;
  }
}
