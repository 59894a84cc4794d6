import { randomUUID } from 'node:crypto';
import type {
  Member,
  CloseReason,
  RegistryConfig,
  RegistryEffect,
  RegistryEvent,
  RegistryReport,
  RegistryStatus,
  SessionId,
  SessionIdentity,
  SessionReply,
  StoreOperation,
} from '@xylem/control';
import { PREFIX, PREFIX_END, RegistryCore } from '@xylem/control';
import { Driver } from '@xylem/service';
import type { RecordStore, StoreClient, StoreNews } from '@xylem/store';

/** What the replica may do with the stream of a session. */
export interface SessionPort {
  /**
   * `statement`: what is signed about the members that a view or delta leads to; empty for other messages.
   * False: the other end does not keep up; call `flowing` when it does again.
   */
  send(message: SessionReply, statement: string): boolean;
  /** Ends the stream after what was sent. */
  close(reason: CloseReason, detail: string): void;
}

export interface ReplicaOptions {
  readonly config: RegistryConfig;
  readonly store: RecordStore;
  readonly onReport: (report: RegistryReport) => void;
  /** Told each time the replica gets ready or stops being so. */
  readonly onReady: (ready: boolean, why: string) => void;
  readonly onWatchLost: (detail: string) => void;
  /** Signs the member list as of a revision. */
  readonly attest: (revision: bigint, members: readonly Member[]) => string;
}

/** Runs one RegistryCore: turns what happens into events and effects into what shall happen, and decides nothing. */
export class Replica {
  readonly #options: ReplicaOptions;
  readonly #core: RegistryCore;
  readonly #store: StoreClient;
  readonly #ports = new Map<SessionId, SessionPort>();
  readonly #driver: Driver<RegistryEvent, RegistryEffect>;
  #ready: boolean | undefined;
  #sessions = 0;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    const onNews = (event: StoreNews): void => {
      if (event.type === 'watchLost') options.onWatchLost(event.detail);
      this.#deliver(event);
    };
    this.#store = options.store.connect({ watched: { start: PREFIX, end: PREFIX_END }, now, onNews });
    this.#core = new RegistryCore(options.config, now());
    this.#driver = new Driver(
      this.#core,
      (effect) => this.#run(effect),
      () => this.#noteReady(),
    );
    this.#driver.start();
  }

  /** Opens a session; its messages go to `received`, its end to `closed`. */
  open(identity: SessionIdentity, address: string, port: SessionPort): SessionId {
    this.#sessions += 1;
    const session = `${this.#sessions}`;
    this.#ports.set(session, port);
    this.#deliver({ type: 'sessionOpened', session, identity, address, since: new Date().toISOString() });
    return session;
  }

  received(session: SessionId, message: Extract<RegistryEvent, { type: 'messageReceived' }>['message']): void {
    this.#deliver({ type: 'messageReceived', session, message });
  }

  flowing(session: SessionId): void {
    this.#deliver({ type: 'sessionFlowing', session });
  }

  closed(session: SessionId): void {
    this.#ports.delete(session);
    this.#deliver({ type: 'sessionClosed', session });
  }

  /** Own certificate is another: what was signed with the one before is signed again. */
  attestAgain(): void {
    this.#deliver({ type: 'attestationDue' });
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
    this.#deliver({ type: 'shutdownRequested' });
    this.kill();
  }

  /** Ends at once, as a crash would. Idempotent. */
  kill(): void {
    this.#driver.stop();
    this.#store.close();
  }

  #deliver(event: RegistryEvent): void {
    try {
      this.#driver.feed(event);
    } catch (error) {
      // A broken invariant: whatever the caller makes of it, the process must not go on with this state.
      this.kill();
      setImmediate(() => {
        throw error;
      });
    }
  }

  #run(effect: RegistryEffect): void {
    switch (effect.type) {
      case 'send':
        if (this.#ports.get(effect.session)?.send(effect.message, this.#statementFor(effect.message)) === false) {
          this.#driver.feed({ type: 'sessionStalled', session: effect.session });
        }
        return;
      case 'closeSession':
        return this.#ports.get(effect.session)?.close(effect.reason, effect.detail);
      case 'request':
        return void this.#request(effect.operation, effect.request, effect.timeoutMs);
      case 'keepAlive':
        return this.#store.keepAlive(effect.lease);
      case 'openWatch':
        return this.#store.openWatch(effect.watch, effect.fromRevision);
      case 'closeWatch':
        return this.#store.closeWatch(effect.watch);
      case 'report':
        return this.#options.onReport(effect.report);
    }
  }

  /** Effects are performed before the next event, so the core's members are those that a delta leads to. */
  #statementFor(message: SessionReply): string {
    if (message.type === 'viewReceived') return this.#options.attest(message.view.revision, message.view.members);
    if (message.type !== 'viewDeltaReceived') return '';
    const { to, members, removedMembers, claims, removedClaims } = message.delta;
    const ofMembers = members.length + removedMembers.length > 0;
    const ofNothing = claims.length + removedClaims.length === 0;
    return ofMembers || ofNothing ? this.#options.attest(to, this.#core.members()) : '';
  }

  async #request(operation: number, request: StoreOperation, timeoutMs: number): Promise<void> {
    const outcome = await this.#store.run(request, timeoutMs);
    this.#deliver({ type: 'storeReplied', operation, outcome });
  }

  #noteReady(): void {
    const { ready, why } = this.#core.readiness();
    if (ready === this.#ready) return;
    this.#ready = ready;
    this.#options.onReady(ready, why);
  }
}

/** Random, made once per process: tells two lives of one replica apart. */
export function newBoot(): string {
  return randomUUID();
}

function now(): number {
  return performance.now();
}
