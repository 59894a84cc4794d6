import type { Instant, LeafId, ProxyId } from '@xylem/base';
import type { Member } from '../proxy/registry-types.ts';
import { ClusterView } from './cluster-view.ts';
import type { ViewChanges } from './cluster-view.ts';
import { Heartbeats } from './heartbeats.ts';
import { checkHello } from './hello-check.ts';
import { Reactor } from './reactor.ts';
import { RegistryReadiness } from './readiness.ts';
import { ProxyRegistrar } from './registration.ts';
import { MemberRequestHandler } from './requests.ts';
import { MemberSessionTable } from './session.ts';
import type { MemberSession } from './session.ts';
import type {
  RegistryHello,
  RegistryConfig,
  RegistryEffect,
  RegistryEvent,
  RegistryStatus,
  SessionRequest,
} from './types.ts';
import { ViewFeed } from './view-feed.ts';
import { WatchCursor } from './watch-cursor.ts';
import { SITE_PREFIX } from './records.ts';
import { SiteFeed } from './site-feed.ts';

/**
 * State machine of one registry replica. It manages membership, sessions and claim records, and streams the view to
 * root proxies. It performs no I/O and reads no clock. Any number of replicas can share a store, because transactions
 * prevent conflicting writes.
 */
export class RegistryCore {
  readonly #reactor: Reactor;
  readonly #view = new ClusterView();
  readonly #siteView = new ClusterView(SITE_PREFIX);
  readonly #sessions: MemberSessionTable;
  readonly #cursor: WatchCursor;
  readonly #feed: ViewFeed;
  readonly #siteFeed: SiteFeed;
  readonly #heartbeats: Heartbeats;
  readonly #registration: ProxyRegistrar;
  readonly #requests: MemberRequestHandler;
  readonly #readiness: RegistryReadiness;
  #stopping = false;

  constructor(config: RegistryConfig, now: Instant) {
    const reactor = new Reactor(config, now);
    const view = this.#view;
    const sessions = new MemberSessionTable(reactor);
    this.#reactor = reactor;
    this.#sessions = sessions;
    this.#cursor = new WatchCursor(reactor, {
      listed: (kvs, revision) => {
        const isFirst = view.revision === 0n;
        const changes = view.replace(kvs, revision);
        this.#apply(isFirst ? { ...changes, transitions: [] } : changes, this.#siteView.replace(kvs, revision));
        for (const session of sessions.all()) this.#inspect(session);
      },
      advanced: (events, revision) =>
        this.#apply(view.advance(events, revision), this.#siteView.advance(events, revision)),
    });
    this.#feed = new ViewFeed(reactor, view, sessions);
    this.#siteFeed = new SiteFeed(reactor, this.#siteView, sessions);
    this.#heartbeats = new Heartbeats(reactor, sessions);
    this.#registration = new ProxyRegistrar(reactor, sessions, (session, resumed, tookMs) =>
      this.#attached(session, resumed, tookMs),
    );
    this.#requests = new MemberRequestHandler(reactor, view, sessions);
    this.#readiness = new RegistryReadiness({ reactor, view, cursor: this.#cursor });
    sessions.onEnding = (session) => this.#ending(session);
    reactor.onRollback = () => this.#storeWentBack();
    this.#cursor.start();
  }

  /** Handles one event. This is the only method that changes state, and `now` must never decrease. */
  handle(event: RegistryEvent, now: Instant): void {
    if (now < this.#reactor.now) throw new Error('bug in membership: time went backwards');
    this.#reactor.now = now;
    this.#dispatch(event);
    this.#afterEvent();
  }

  /** Returns the next effect. Call it until it returns undefined, after construction and after each `handle`. */
  pollEffect(): RegistryEffect | undefined {
    return this.#reactor.pollEffect();
  }

  nextTimeout(): Instant | undefined {
    return this.#reactor.nextTimeout();
  }

  /** Reports whether the replica can serve views and record claims, with a short reason if it cannot. */
  readiness(): { readonly ready: boolean; readonly why: string } {
    const why = this.#stopping ? 'shutting down' : this.#readiness.whyNot();
    return { ready: why === '', why };
  }

  /** Returns the members sorted by name. They match the view or delta that was most recently sent. */
  members(): readonly Member[] {
    return this.#view.members();
  }

  /** Returns the names of the members and of the running site proxies. */
  listRunning(): readonly ProxyId[] {
    return [...this.#view.members(), ...this.#siteView.members()].map(({ record }) => record.id);
  }

  /** Returns the ID of the registry that has the session of a site proxy. */
  findRegistryOf(siteProxy: string): string | undefined {
    return this.#siteView.member(siteProxy as ProxyId)?.record.attendance?.registry;
  }

  /** Returns the number of root proxies at which the leaf cluster holds a claim. */
  claimsOf(leaf: string): number {
    return this.#view.claimsOf(leaf as LeafId);
  }

  holdsClaim(leaf: string, agent: string): boolean {
    return this.#view.holdsClaim(leaf as LeafId, agent);
  }

  /** Why the replica has stopped serving after a rollback of the store, or an empty string. */
  get rollbackError(): string {
    return this.#reactor.rollbackError;
  }

  status(): RegistryStatus {
    return {
      ...this.readiness(),
      revision: this.#feed.revision,
      members: this.#view.members().length,
      sessions: this.#sessions.unbound().map(({ attendance, attached }) => ({
        address: attendance.address,
        isMember: attached !== undefined,
      })),
      lists: this.#cursor.lists,
    };
  }

  #dispatch(event: RegistryEvent): void {
    switch (event.type) {
      case 'sessionOpened':
        return this.#opened(event);
      case 'messageReceived':
        return this.#received(this.#sessions.get(event.session), event.message);
      case 'sessionStalled':
        return this.#flow(this.#sessions.get(event.session), false);
      case 'sessionFlowing':
        return this.#flow(this.#sessions.get(event.session), true);
      case 'sessionClosed':
        return this.#closed(this.#sessions.get(event.session));
      case 'storeReplied':
        return this.#reactor.replied(event.operation, event.outcome);
      case 'leaseKeptAlive':
        this.#reactor.storeResponded();
        return this.#heartbeats.acknowledged(event.lease, event.sentAt, event.ttlMs);
      case 'watchOpened':
        return this.#cursor.opened(event.watch);
      case 'watchAdvanced':
        return this.#cursor.advanced(event.watch, event.events, event.revision);
      case 'watchCompacted':
        return this.#cursor.compacted(event.watch);
      case 'watchLost':
        return this.#cursor.lost(event.watch, event.detail);
      case 'attestationDue':
        this.#siteFeed.repeat();
        return this.#feed.repeat();
      case 'storeRolledBack':
        return this.#reactor.rolledBack(event.detail);
      case 'shutdownRequested':
        return this.#shutDown();
      case 'timeout':
        return this.#reactor.timeout();
    }
  }

  #opened(event: Extract<RegistryEvent, { readonly type: 'sessionOpened' }>): void {
    const session = this.#sessions.open(event.session, event.identity, event.address, event.since);
    if (this.#stopping) return this.#sessions.refuse(session, 'shutdown', this.#shutdownDetail());
    const { rollbackError: wentBack } = this.#reactor;
    if (wentBack !== '') return this.#sessions.refuse(session, 'store-unavailable', wentBack);
    const { maxSessions } = this.#reactor.config;
    if (this.#sessions.size > maxSessions) {
      this.#sessions.refuse(
        session,
        'store-unavailable',
        `this registry has reached its limit of ${maxSessions} sessions; try another registry`,
      );
    }
  }

  #received(session: MemberSession | undefined, message: SessionRequest): void {
    if (session === undefined) return;
    this.#sessions.resetIdleTimeout(session);
    if (message.type === 'hello') return this.#hello(session, message);
    const { attached } = session;
    // A heartbeat before the welcome, or any message after `leave`, is ignored and is not a protocol error.
    if (attached?.leaving === true || (attached === undefined && message.type === 'heartbeat')) return;
    if (attached === undefined)
      return this.#sessions.refuse(session, 'invalid', `unexpected ${message.type} message before the welcome message`);
    switch (message.type) {
      case 'heartbeat':
        return this.#heartbeats.received(session, attached, message.sequence);
      case 'recordClaim':
        return this.#requests.record(session, attached, message);
      case 'releaseClaim':
        return this.#requests.release(session, attached, message);
      case 'drain':
        return this.#requests.drain(session, attached);
      case 'leave':
        return this.#requests.leave(session, attached);
    }
  }

  #hello(session: MemberSession, hello: RegistryHello): void {
    if (session.state.kind !== 'opened')
      return this.#sessions.refuse(session, 'invalid', 'unexpected second hello message from the root proxy');
    const checked = checkHello(hello, session.identity);
    if ('code' in checked) return this.#sessions.refuse(session, checked.code, checked.detail);
    const tunnelsPerAgent = hello.locatesSites === true ? this.#reactor.config.tunnelsPerAgent : undefined;
    this.#registration.begin(session, { ...checked, tunnelsPerAgent });
  }

  #attached(session: MemberSession, resumed: boolean, tookMs: number): void {
    const { attached } = session;
    if (attached === undefined) return;
    const { registry, leaseTtlMs, heartbeatIntervalMs } = this.#reactor.config;
    const { incarnation, hello, lease } = attached;
    this.#reactor.report({ type: 'registered', proxy: hello.proxy, incarnation, resumed, tookMs });
    this.#reactor.emit({
      type: 'send',
      session: session.id,
      message: {
        type: 'welcomed',
        registry,
        incarnation,
        leaseTtlMs: lease.ttlMs > 0 ? lease.ttlMs : leaseTtlMs,
        heartbeatIntervalMs,
      },
    });
    session.feed = 'stale';
    this.#heartbeats.keepAlive(attached);
  }

  #flow(session: MemberSession | undefined, flowing: boolean): void {
    if (session !== undefined) session.flowing = flowing;
  }

  #closed(session: MemberSession | undefined): void {
    if (session !== undefined) this.#sessions.end(session, 'closed', 'the stream ended');
  }

  /** Removes a closing session from its member record, unless the root proxy is leaving or this replica is stopping. */
  #ending({ attached }: MemberSession): void {
    if (attached === undefined || attached.leaving || this.#stopping) return;
    this.#registration.vacate(attached.hello.proxy, attached.record.value, attached.lease.id);
  }

  #apply(changes: ViewChanges, siteChanges: ViewChanges): void {
    for (const { malformed, lostMembers } of [changes, siteChanges]) {
      for (const key of malformed) this.#reactor.report({ type: 'malformedRecord', key });
      for (const proxy of lostMembers) this.#reactor.report({ type: 'lost', proxy });
    }
    const { transitions } = changes;
    if (transitions.length > 0)
      this.#reactor.report({ type: 'viewChanged', transitions, revision: this.#view.revision });
    this.#feed.changed(changes);
    this.#siteFeed.changed(siteChanges);
    for (const proxy of changes.members) this.#memberChanged(this.#view, proxy);
    for (const proxy of siteChanges.members) this.#memberChanged(this.#siteView, proxy);
  }

  #memberChanged(view: ClusterView, proxy: ProxyId): void {
    const entry = view.member(proxy);
    const attendance = entry?.record.attendance;
    // A delayed write may have recorded a session of this replica that has since closed.
    if (entry !== undefined && attendance !== undefined && this.#sessions.isOver(attendance))
      this.#registration.vacate(proxy, entry.kv.value, entry.kv.lease);
    for (const session of this.#sessions.of(proxy)) this.#inspect(session);
    this.#registration.changed(proxy);
  }

  /**
   * Closes a session whose member record was deleted or taken over. Does nothing while the view predates the session's
   * write of that record.
   */
  #inspect(session: MemberSession): void {
    const { attached } = session;
    if (attached === undefined || attached.leaving || this.#view.revision < attached.record.modRevision) return;
    const entry = (attached.hello.site === undefined ? this.#view : this.#siteView).member(attached.hello.proxy);
    if (entry?.incarnation !== attached.incarnation)
      return this.#sessions.evict(session, "the root proxy's registration no longer exists");
    const { attendance } = entry.record;
    const isOurs = attendance?.session === session.id && attendance.boot === session.attendance.boot;
    if (!isOurs)
      this.#sessions.end(session, 'superseded', `the session moved to registry ${attendance?.registry ?? 'none'}`);
  }

  /** Stops serving after a store rollback, because the store could reissue incarnations and fencing tokens. */
  #storeWentBack(): void {
    const { rollbackError: wentBack } = this.#reactor;
    this.#reactor.report({ type: 'storeWentBack', detail: wentBack });
    this.#cursor.stop();
    for (const session of this.#sessions.all()) this.#sessions.refuse(session, 'store-unavailable', wentBack);
  }

  #shutDown(): void {
    if (this.#stopping) return;
    this.#stopping = true;
    this.#readiness.stop();
    for (const session of this.#sessions.all()) this.#sessions.refuse(session, 'shutdown', this.#shutdownDetail());
    this.#cursor.stop();
  }

  #shutdownDetail(): string {
    return `registry ${this.#reactor.config.registry} is shutting down; try another registry`;
  }

  #afterEvent(): void {
    if (this.#view.revision > 0n) for (const feed of [this.#feed, this.#siteFeed]) feed.flush();
    if (this.#readiness.afterEvent()) this.#reactor.report({ type: 'storeAnswers', revision: this.#view.revision });
  }
}
