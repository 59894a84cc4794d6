import type { Incarnation, ProxyId } from '@xylem/base';
import type { KeyValue, StoreOutcome } from '@xylem/store/types';
import { readMember } from './cluster-view.ts';
import type { CheckedHello } from './hello-check.ts';
import { choosePrefix, decodeMember, memberKey, encodeMembershipRecord, pickPlacement } from './records.ts';
import type { SessionRecord, MemberRecord } from './records.ts';
import { LeaseTracker } from './lease-tracker.ts';
import { getTxnResult, isLeaseExpired, formatRollbackError, txnSucceeded, buildTxn } from './reactor.ts';
import type { Reactor } from './reactor.ts';
import type { RegisteringState, MemberSession, MemberSessionTable } from './session.ts';

/** Number of immediate retries before backoff starts. Contention normally resolves in fewer. */
const EAGER_ATTEMPTS = 4;
const REGISTER_TIMEOUT_MS = 5_000;
/**
 * How long to wait for another instance with the same ID to disappear before the new one is rejected. A restarted root
 * proxy may connect before its predecessor's exit is detected.
 */
const DUPLICATE_GRACE_MS = 1_000;

/**
 * Registers root proxies. The member record names the session that serves a root proxy, so only one instance per name
 * can be a member at a time. The record determines the next step, and any failed or unknown outcome rereads it:
 *
 * - If there is no record, it is created under a new lease.
 * - If it belongs to this instance, the instance resumes it.
 * - If it belongs to another instance without a session, its lease is revoked, which atomically deletes its claims.
 * - If it belongs to another instance with a session, the new instance waits briefly, because a restarted root proxy
 *   can arrive before its old session is seen to close. If the record remains, the new instance is a duplicate.
 */
export class ProxyRegistrar {
  readonly #reactor: Reactor;
  readonly #sessions: MemberSessionTable;
  /** Called when a session's registration completes. */
  readonly #onAttached: (session: MemberSession, resumed: boolean, tookMs: number) => void;

  constructor(
    reactor: Reactor,
    sessions: MemberSessionTable,
    onAttached: (session: MemberSession, resumed: boolean, tookMs: number) => void,
  ) {
    this.#reactor = reactor;
    this.#sessions = sessions;
    this.#onAttached = onAttached;
  }

  begin(session: MemberSession, hello: CheckedHello): void {
    for (const older of this.#sessions.of(hello.proxy)) {
      if (older.hello?.instanceNonce === hello.instanceNonce)
        this.#sessions.end(older, 'superseded', 'replaced by a newer session from the same root proxy instance');
    }
    const none = { lease: undefined, incumbent: undefined, graceEndsAt: undefined };
    const state: RegisteringState = {
      kind: 'registering',
      hello,
      since: this.#reactor.now,
      attempts: 0,
      problem: '',
      ...none,
    };
    session.state = state;
    this.#reactor.after(`register:${session.id}`, REGISTER_TIMEOUT_MS, () => {
      if (session.state === state) this.#expired(session, state);
    });
    this.#read(session, state);
  }

  /** Retries registrations that are waiting on a duplicate, after the root proxy's member record has changed. */
  changed(proxy: ProxyId): void {
    for (const session of this.#sessions.of(proxy)) {
      if (session.state.kind === 'registering' && session.state.incumbent !== undefined)
        this.#read(session, session.state);
    }
  }

  /** Removes the session from a member record, unless the record has changed in the meantime. */
  vacate(proxy: ProxyId, value: string, lease: bigint, attempt = 1): void {
    const record = decodeMember(value);
    if (record === undefined) return;
    const key = memberKey(proxy, choosePrefix(record));
    const put = {
      type: 'put',
      key,
      value: encodeMembershipRecord({ ...record, attendance: undefined }),
      lease,
    } as const;
    this.#reactor.request(buildTxn([{ key, target: 'value', equals: value }], put), (outcome) => {
      if (txnSucceeded(outcome) !== undefined || isLeaseExpired(outcome)) return;
      const again = (): void => this.vacate(proxy, value, lease, attempt + 1);
      this.#reactor.after(`vacate:${proxy}`, this.#reactor.retryDelay(attempt), again);
    });
  }

  #read(session: MemberSession, state: RegisteringState): void {
    const { hello } = state;
    state.incumbent = undefined;
    const get = { type: 'get', key: memberKey(hello.proxy, choosePrefix(hello)) } as const;
    this.#request(session, state, buildTxn([], get), (outcome) => {
      if (outcome.status !== 'done') return this.#again(session, state, outcome.detail);
      // Find the highest store revision that the root proxy has seen. Its incarnation is also a store revision.
      const seen = [hello.incarnation, hello.newestRevision].reduce((a, b) => (a > b ? a : b));
      const present = outcome.header.revision;
      // The revision that the root proxy reports is untrusted. If it suggests a store rollback, reject only this
      // session instead of stopping the registry.
      if (seen > present) {
        const detail = formatRollbackError(this.#reactor.config.storeName, seen, present);
        return this.#sessions.refuse(session, 'store-unavailable', detail);
      }
      const kv = getTxnResult(outcome, 0);
      if (kv === undefined) return this.#enter(session, state);
      return this.#meet(session, state, kv);
    });
  }

  #meet(session: MemberSession, state: RegisteringState, kv: KeyValue): void {
    const { hello } = state;
    const record = readMember(kv)?.record;
    const isOwn = record?.nonce === hello.instanceNonce;
    // A store restored from a backup may hold a record older than the instance's incarnation.
    if (isOwn && kv.lease !== 0n && kv.createRevision >= hello.incarnation)
      return this.#resume(session, state, kv, record);
    const incumbent = record?.attendance;
    if (isOwn || incumbent === undefined || this.#sessions.isOver(incumbent)) return this.#displace(session, state, kv);
    state.graceEndsAt ??= this.#reactor.now + DUPLICATE_GRACE_MS;
    state.incumbent = incumbent;
    this.#reactor.after(`rival:${session.id}`, state.graceEndsAt - this.#reactor.now, () => {
      if (session.state === state && state.incumbent !== undefined)
        this.#refuseDuplicate(session, record, state.incumbent);
    });
  }

  #enter(session: MemberSession, state: RegisteringState): void {
    const { lease } = state;
    if (lease === undefined) return this.#grantLease(session, state);
    const key = memberKey(state.hello.proxy, choosePrefix(state.hello));
    const value = encodeMembershipRecord(memberRecord(session, state.hello, false));
    const put = { type: 'put', key, value, lease: lease.id } as const;
    this.#request(session, state, buildTxn([{ key, target: 'create', equals: 0n }], put), (outcome) => {
      if (outcome.status !== 'done' || txnSucceeded(outcome) !== true) return this.#unwritten(session, state, outcome);
      const { revision } = outcome.header;
      return this.#attach(session, state, lease, revision, { value, modRevision: revision }, false);
    });
  }

  #grantLease(session: MemberSession, state: RegisteringState): void {
    this.#request(session, state, { type: 'leaseGrant', ttlMs: this.#reactor.config.leaseTtlMs }, (outcome) => {
      if (outcome.status !== 'done' || outcome.result.type !== 'leaseGrant')
        return this.#unwritten(session, state, outcome);
      state.lease = new LeaseTracker(
        outcome.result.lease,
        this.#reactor.config.heartbeatIntervalMs,
        outcome.result.ttlMs,
      );
      return this.#enter(session, state);
    });
  }

  #resume(
    session: MemberSession,
    state: RegisteringState,
    { key, lease, createRevision, modRevision }: KeyValue,
    old: MemberRecord,
  ): void {
    const value = encodeMembershipRecord(memberRecord(session, state.hello, old.draining));
    const put = { type: 'put', key, value, lease } as const;
    this.#request(session, state, buildTxn([{ key, target: 'mod', equals: modRevision }], put), (outcome) => {
      if (outcome.status !== 'done' || txnSucceeded(outcome) !== true) return this.#unwritten(session, state, outcome);
      // A matching lease means that an earlier put with an unknown outcome succeeded. Any other lease has an unknown TTL.
      const isNew = state.lease?.id === lease;
      const life = isNew ? state.lease : new LeaseTracker(lease, this.#reactor.config.heartbeatIntervalMs, 0);
      const record = { value, modRevision: outcome.header.revision };
      return life && this.#attach(session, state, life, createRevision, record, !isNew);
    });
  }

  /** Removes a member and its claims by revoking its lease. A record without a live lease is deleted directly. */
  #displace(session: MemberSession, state: RegisteringState, { key, lease, modRevision }: KeyValue): void {
    const read = (outcome: StoreOutcome): void => {
      if (outcome.status === 'done') this.#read(session, state);
      else this.#unwritten(session, state, outcome);
    };
    const remove = buildTxn([{ key, target: 'mod', equals: modRevision }], { type: 'delete', key });
    if (lease === 0n) return this.#request(session, state, remove, read);
    this.#request(session, state, { type: 'leaseRevoke', lease }, (outcome) => {
      if (isLeaseExpired(outcome)) this.#request(session, state, remove, read);
      else read(outcome);
    });
  }

  #attach(
    session: MemberSession,
    state: RegisteringState,
    lease: LeaseTracker,
    createRevision: bigint,
    record: { readonly value: string; readonly modRevision: bigint },
    resumed: boolean,
  ): void {
    const { hello, since } = state;
    const incarnation = createRevision as Incarnation;
    session.state = { kind: 'attached', hello, incarnation, lease, record, leaving: false };
    this.#onAttached(session, resumed, this.#reactor.now - since);
  }

  /** Sends a store request, and calls `done` only if the registration is still in progress. */
  #request(
    session: MemberSession,
    state: RegisteringState,
    operation: Parameters<Reactor['request']>[0],
    done: (outcome: StoreOutcome) => void,
  ): void {
    this.#reactor.request(operation, (outcome) => {
      if (session.state === state) done(outcome);
    });
  }

  #unwritten(session: MemberSession, state: RegisteringState, outcome: StoreOutcome): void {
    if (isLeaseExpired(outcome)) state.lease = undefined;
    this.#again(session, state, outcome.status === 'done' ? '' : outcome.detail);
  }

  #again(session: MemberSession, state: RegisteringState, problem: string): void {
    state.attempts += 1;
    state.problem = problem;
    if (state.attempts <= EAGER_ATTEMPTS && problem === '') return this.#read(session, state);
    this.#reactor.after(`register-retry:${session.id}`, this.#reactor.retryDelay(state.attempts), () => {
      if (session.state === state) this.#read(session, state);
    });
  }

  #expired(session: MemberSession, { problem }: RegisteringState): void {
    const why = problem === '' ? '' : `: ${problem}`;
    const detail = `the store at ${this.#reactor.config.storeName} is not responding${why}; retry later or use another registry`;
    this.#sessions.refuse(session, 'store-unavailable', detail);
  }

  #refuseDuplicate(
    session: MemberSession,
    incumbent: MemberRecord | undefined,
    { registry, address, since }: SessionRecord,
  ): void {
    const detail =
      `proxy ${session.hello?.proxy ?? ''} is already registered by a live instance at ${address} (nonce ${incumbent?.nonce ?? ''}), ` +
      `connected to registry ${registry} since ${since}; give this instance a different ID or stop the other one`;
    this.#sessions.refuse(session, 'duplicate-id', detail);
  }
}

export function memberRecord({ attendance }: MemberSession, hello: CheckedHello, draining: boolean): MemberRecord {
  const { instanceNonce: nonce, peerAddress, tunnelAddress, software, site } = hello;
  return { nonce, peerAddress, tunnelAddress, software, draining, attendance, site, ...pickPlacement(hello) };
}
