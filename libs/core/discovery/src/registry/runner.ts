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
export interface SessionTransport {
  /**
   * Sends a message. For a view or delta, `statement` may carry the signature of the resulting member list; otherwise
   * it is empty. Returns false on backpressure; the host must call the runner's `flowing` once the stream is writable
   * again.
   */
  send(message: SessionReply, statement: string): boolean;
  /** Closes the stream after flushing the messages already sent. */
  close(reason: CloseReason, detail: string): void;
}

/** Performs a registry's I/O. Implemented by apps/registry and libs/testing/simulator. */
export interface RegistryHost {
  /** Lease and watch operations. Their results are delivered later through the runner's `feed`. */
  readonly store: {
    keepAlive(lease: LeaseId): void;
    openWatch(watch: number, fromRevision: bigint): void;
    closeWatch(watch: number): void;
    close(): void;
  };
  /** Runs a store operation without retrying, and calls `reply` within `timeoutMs`. */
  request(operation: StoreOperation, timeoutMs: number, reply: (outcome: StoreOutcome) => void): void;
  /** Signs the member list as of a revision. */
  attest(revision: bigint, members: readonly Member[]): string;
  report(report: RegistryReport): void;
  /** Called when the registry first becomes ready to serve sessions. */
  ready(): void;
}

type SessionPeer = Omit<Extract<RegistryEvent, { type: 'sessionOpened' }>, 'type' | 'session'>;

/** Runs RegistryCore and connects it to root proxy sessions and the store. */
export class RegistryRunner {
  readonly #core: RegistryCore;
  readonly #clock: Clock;
  readonly #host: RegistryHost;
  readonly #ports = new Map<SessionId, SessionTransport>();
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

  /** Opens a session. The host then calls `received` for each message and `closed` when the stream closes. */
  open(peer: SessionPeer, port: SessionTransport): SessionId {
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

  /** Signs the member list again. Call it after the registry's certificate has changed. */
  attestAgain(): void {
    this.feed({ type: 'attestationDue' });
  }

  get rollbackError(): string {
    return this.#core.rollbackError;
  }

  members(): readonly Member[] {
    return this.#core.members();
  }

  listRunning(): readonly string[] {
    return this.#core.listRunning();
  }

  findRegistryOf(siteProxy: string): string | undefined {
    return this.#core.findRegistryOf(siteProxy);
  }

  status(): RegistryStatus {
    return this.#core.status();
  }

  /** Returns the number of root proxies at which the leaf cluster holds a claim. */
  claimsOf(leaf: string): number {
    return this.#core.claimsOf(leaf);
  }

  holdsClaim(leaf: string, agent: string): boolean {
    return this.#core.holdsClaim(leaf, agent);
  }

  /** Redirects all sessions to other replicas and stops. The root proxies' leases remain valid. */
  shutDown(): void {
    this.feed({ type: 'shutdownRequested' });
    this.stop();
  }

  /** Stops immediately, without notifying sessions. Idempotent. */
  stop(): void {
    this.#driver.stop();
    this.#host.store.close();
  }

  feed(event: RegistryEvent): void {
    try {
      this.#driver.feed(event);
    } catch (error) {
      // An invariant was violated. Rethrow from a timer, so that the caller cannot catch it and continue with bad state.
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

  /**
   * Returns the signed member list to send with `message`, or an empty string if none is needed. The state machine has
   * not handled another event since it produced the message, so its current members are those at the message's revision.
   */
  #statementFor(message: SessionReply): string {
    if (message.type === 'viewReceived') {
      const { revision, members } = message.view;
      // A signature would let a site proxy convince agents that it is the only root proxy.
      return members.some(({ site }) => site !== undefined) ? '' : this.#host.attest(revision, members);
    }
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
