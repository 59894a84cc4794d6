import { Driver } from '@xylem/base';
import type { Clock } from '@xylem/base';
import type { StoreOperation, StoreOutcome, LeaseId } from '@xylem/store/types';
import type { Member } from '../proxy/registry-types.ts';
import type { RegistryCore } from './registry-core.ts';
import type {
  CloseReason,
  RegistryEffect,
  RegistryEvent,
  RegistryReport,
  RegistryStatus,
  SessionId,
  SessionReply,
  SessionRequest,
} from './types.ts';

/** The registry's end of a session. */
export interface SessionPort {
  /**
   * `statement`: what is signed about the members that a view or delta leads to; empty for other messages.
   * False: the other end does not keep up; call `flowing` when it does again.
   */
  send(message: SessionReply, statement: string): boolean;
  /** Ends the stream after what was sent. */
  close(reason: CloseReason, detail: string): void;
}

/** The surroundings of a registry: real in apps/registry, simulated in libs/simulator. */
export interface RegistryHost {
  /** Answers later, through the runner's `feed`. */
  readonly store: {
    keepAlive(lease: LeaseId): void;
    openWatch(watch: number, fromRevision: bigint): void;
    closeWatch(watch: number): void;
    close(): void;
  };
  /** Runs an operation of the store once, and replies within the time. */
  request(operation: StoreOperation, timeoutMs: number, reply: (outcome: StoreOutcome) => void): void;
  /** Signs the member list as of a revision. */
  attest(revision: bigint, members: readonly Member[]): string;
  report(report: RegistryReport): void;
  /** The registry can serve sessions for the first time. */
  ready(): void;
}

type SessionPeer = Omit<Extract<RegistryEvent, { type: 'sessionOpened' }>, 'type' | 'session'>;

/** Runs a registry's core between the sessions of root proxies and the store. */
export class RegistryRunner {
  readonly #core: RegistryCore;
  readonly #clock: Clock;
  readonly #host: RegistryHost;
  readonly #ports = new Map<SessionId, SessionPort>();
  readonly #driver: Driver<RegistryEvent, RegistryEffect>;
  #wasReady = false;
  #sessions = 0;

  constructor(core: RegistryCore, clock: Clock, host: RegistryHost) {
    this.#core = core;
    this.#clock = clock;
    this.#host = host;
    this.#driver = new Driver(
      core,
      clock,
      (effect) => this.#perform(effect),
      () => this.#noteReady(),
    );
  }

  start(): void {
    this.#driver.start();
  }

  /** Opens a session; its messages go to `received`, its end to `closed`. */
  open(peer: SessionPeer, port: SessionPort): SessionId {
    this.#sessions += 1;
    const session = `${this.#sessions}`;
    this.#ports.set(session, port);
    this.feed({ type: 'sessionOpened', session, ...peer });
    return session;
  }

  received(session: SessionId, message: SessionRequest): void {
    if (this.#ports.has(session)) this.feed({ type: 'messageReceived', session, message });
  }

  flowing(session: SessionId): void {
    this.feed({ type: 'sessionFlowing', session });
  }

  closed(session: SessionId): void {
    if (this.#ports.delete(session)) this.feed({ type: 'sessionClosed', session });
  }

  /** Own certificate is another: what was signed with the one before is signed again. */
  attestAgain(): void {
    this.feed({ type: 'attestationDue' });
  }

  status(): RegistryStatus {
    return this.#core.status();
  }

  /** At how many root proxies agents of a leaf cluster have claims. */
  claimsOf(leaf: string): number {
    return this.#core.claimsOf(leaf);
  }

  /** Sends every session elsewhere; root proxies' leases live on. */
  shutDown(): void {
    this.feed({ type: 'shutdownRequested' });
    this.stop();
  }

  /** Ends at once, as a crash would. Idempotent. */
  stop(): void {
    this.#driver.stop();
    this.#host.store.close();
  }

  feed(event: RegistryEvent): void {
    try {
      this.#driver.feed(event);
    } catch (error) {
      // A broken invariant: whatever the caller makes of it, the process must not go on with this state.
      this.stop();
      this.#clock.at(this.#clock.now(), () => {
        throw error;
      });
    }
  }

  #perform(effect: RegistryEffect): void {
    switch (effect.type) {
      case 'send':
        if (this.#ports.get(effect.session)?.send(effect.message, this.#statementFor(effect.message)) === false) {
          this.#driver.feed({ type: 'sessionStalled', session: effect.session });
        }
        return;
      case 'closeSession':
        return this.#ports.get(effect.session)?.close(effect.reason, effect.detail);
      case 'request':
        return this.#host.request(effect.request, effect.timeoutMs, (outcome) =>
          this.feed({ type: 'storeReplied', operation: effect.operation, outcome }),
        );
      case 'keepAlive':
        return this.#host.store.keepAlive(effect.lease);
      case 'openWatch':
        return this.#host.store.openWatch(effect.watch, effect.fromRevision);
      case 'closeWatch':
        return this.#host.store.closeWatch(effect.watch);
      case 'report':
        return this.#host.report(effect.report);
    }
  }

  /** Effects are performed before the next event, so the core's members are those that a delta leads to. */
  #statementFor(message: SessionReply): string {
    if (message.type === 'viewReceived') return this.#host.attest(message.view.revision, message.view.members);
    if (message.type !== 'viewDeltaReceived') return '';
    const { to, members, removedMembers, claims, removedClaims } = message.delta;
    const ofMembers = members.length + removedMembers.length > 0;
    const ofNothing = claims.length + removedClaims.length === 0;
    return ofMembers || ofNothing ? this.#host.attest(to, this.#core.members()) : '';
  }

  #noteReady(): void {
    if (this.#wasReady || !this.#core.readiness().ready) return;
    this.#wasReady = true;
    this.#host.ready();
  }
}
