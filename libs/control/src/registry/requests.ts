import { isName } from '@xylem/base';
import type { AgentId, FencingToken, LeafId } from '@xylem/base';
import type { ClaimKey } from '../proxy/registry-types.ts';
import { readClaim } from './cluster-view.ts';
import type { ClusterView } from './cluster-view.ts';
import { quote } from './hello-check.ts';
import { claimKey, memberKey, encodeRecord } from './records.ts';
import { found, hasLapsed, succeeded, txn } from './reactor.ts';
import type { Reactor } from './reactor.ts';
import { memberRecord } from './registration.ts';
import type { Attached, Session, Sessions } from './session.ts';
import type { RecordRequest, ReleaseRequest, SessionReply } from './types.ts';

const MAX_NONCE_LENGTH = 128;
/** Limit on the total number of claim records. It keeps a full view below 16 MiB. */
const MAX_CLAIMS = 100_000;

/** Handles members' claim, release, drain and leave requests. Each is tried once; retrying is up to the root proxy. */
export class Requests {
  readonly #reactor: Reactor;
  readonly #view: ClusterView;
  readonly #sessions: Sessions;

  constructor(reactor: Reactor, view: ClusterView, sessions: Sessions) {
    this.#reactor = reactor;
    this.#view = view;
    this.#sessions = sessions;
  }

  /**
   * Records a claim with this transaction:
   *
   *     If create(claim)==0 && create(member)==p   Then Put(claim, lease of P)   Else Get(claim), Get(member)
   *
   * An existing record with the request's nonce counts as success, whichever attempt wrote it. If a delayed write is
   * applied after the claim was released, it appears in the view and the root proxy releases it again.
   */
  record(session: Session, attached: Attached, asked: RecordRequest): void {
    const { request, nonce, agent } = asked;
    const claim = this.#claimOf(session, attached, asked);
    if (claim === undefined) return;
    if (!isName(agent) || nonce.length === 0 || nonce.length > MAX_NONCE_LENGTH)
      return this.#sessions.refuse(session, 'invalid', `claim of agent ${quote(agent)}: no name, or no nonce`);
    const unknown = (): void => this.#say(session, { type: 'claimUnknown', request });
    if (this.#isFull(session, claim.leaf)) return unknown();
    const { hello, incarnation, lease } = attached;
    const [key, member] = [claimKey(claim), memberKey(hello.proxy)];
    const value = encodeRecord({ agent: agent as AgentId, nonce, incarnation });
    const operation = txn(
      [
        { key, target: 'create', equals: 0n },
        { key: member, target: 'create', equals: incarnation },
      ],
      { type: 'put', key, value, lease: lease.id },
      [key, member],
    );
    const granted = (token: bigint): void => {
      this.#reactor.report({ type: 'claimed', ...claim, agent, token });
      this.#say(session, { type: 'claimRecorded', request, token: token as FencingToken });
    };
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done' && !hasLapsed(outcome)) return unknown();
      if (outcome.status === 'done' && succeeded(outcome) === true) return granted(outcome.header.revision);
      const there = found(outcome, 0);
      const holder = there && readClaim(claim, there);
      if (holder?.nonce === nonce && holder.incarnation === incarnation) return granted(holder.token);
      if (found(outcome, 1)?.createRevision !== incarnation) {
        this.#say(session, { type: 'claimRefused', request, cause: 'stale-incarnation' });
        return this.#sessions.evict(
          session,
          'the member record is gone: its lease lapsed or another instance replaced it',
        );
      }
      return holder === undefined
        ? unknown()
        : this.#say(session, { type: 'claimRefused', request, cause: 'held', holder });
    });
  }

  /** Deletes a claim only if it still has the given token, so a late or repeated release cannot affect a newer claim. */
  release(session: Session, attached: Attached, asked: ReleaseRequest): void {
    const { request, token } = asked;
    const claim = this.#claimOf(session, attached, asked);
    if (claim === undefined) return;
    const unknown = (): void => this.#say(session, { type: 'releaseUnknown', request });
    if (this.#hasManyPending(session)) return unknown();
    const key = claimKey(claim);
    const operation = txn([{ key, target: 'create', equals: token }], { type: 'delete', key });
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done') return unknown();
      if (succeeded(outcome) === true) this.#reactor.report({ type: 'released', ...claim, token });
      this.#say(session, { type: 'claimReleased', request });
    });
  }

  /** Marks the root proxy as draining, so that agents move to other root proxies. */
  drain(session: Session, attached: Attached): void {
    const { hello, incarnation, lease } = attached;
    const key = memberKey(hello.proxy);
    const value = encodeRecord(memberRecord(session, hello, true));
    const operation = txn([{ key, target: 'create', equals: incarnation }], {
      type: 'put',
      key,
      value,
      lease: lease.id,
    });
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done') return this.#say(session, { type: 'drainAnswered', recorded: false });
      if (succeeded(outcome) !== true) return this.#sessions.evict(session, 'the member record is gone');
      attached.record = { value, modRevision: outcome.header.revision };
      this.#reactor.report({ type: 'drained', proxy: hello.proxy, incarnation });
      this.#say(session, { type: 'drainAnswered', recorded: true });
    });
  }

  /** Stops the session's view updates, removes its records by revoking the lease, and replies with `left`. */
  leave(session: Session, attached: Attached): void {
    const { hello, incarnation, lease } = attached;
    attached.leaving = true;
    session.feed = 'none';
    this.#sessions.request(session, { type: 'leaseRevoke', lease: lease.id }, (outcome) => {
      if (outcome.status !== 'done' && !hasLapsed(outcome))
        return this.#sessions.end(session, 'store-unavailable', 'the member record could not be removed; it lapses');
      this.#reactor.report({ type: 'left', proxy: hello.proxy, incarnation });
      this.#say(session, { type: 'left' });
      this.#sessions.end(session, 'answered', 'left');
    });
  }

  #claimOf(session: Session, { hello }: Attached, asked: RecordRequest | ReleaseRequest): ClaimKey | undefined {
    const { leaf } = asked;
    if (isName(leaf)) return { leaf: leaf as LeafId, proxy: hello.proxy };
    this.#sessions.refuse(session, 'invalid', `claim: leaf ${quote(leaf)} is not a name`);
    return undefined;
  }

  #hasManyPending(session: Session): boolean {
    return session.pending >= this.#reactor.config.maxPendingPerSession;
  }

  #isFull(session: Session, leaf: LeafId): boolean {
    const { maxClaimsPerLeaf } = this.#reactor.config;
    const isViewFull = this.#view.claimsOf(leaf) >= maxClaimsPerLeaf || this.#view.claimCount >= MAX_CLAIMS;
    return isViewFull || this.#hasManyPending(session);
  }

  #say(session: Session, message: SessionReply): void {
    this.#reactor.emit({ type: 'send', session: session.id, message });
  }
}
