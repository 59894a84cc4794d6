import { isName, quote } from '@xylem/base';
import type { AgentId, FencingToken, LeafId } from '@xylem/base';
import type { ClaimKey } from '../proxy/registry-types.ts';
import { readClaim } from './cluster-view.ts';
import type { ClusterView } from './cluster-view.ts';
import { choosePrefix, claimKey, memberKey, encodeMembershipRecord } from './records.ts';
import { getTxnResult, isLeaseExpired, txnSucceeded, buildTxn } from './reactor.ts';
import type { Reactor } from './reactor.ts';
import { memberRecord } from './registration.ts';
import type { RegisteredState, MemberSession, MemberSessionTable } from './session.ts';
import type { RecordRequest, ReleaseRequest, SessionReply } from './types.ts';

const MAX_NONCE_LENGTH = 128;
/** Limit on the total number of claim records. It keeps a full view below 16 MiB. */
const MAX_CLAIMS = 100_000;
/** Replaces `MAX_CLAIMS` if `tunnelsPerAgent` is set, because each view then holds only one root proxy's claims. */
const MAX_PLACED_CLAIMS = 1_000_000;

/** Handles members' claim, release, drain and leave requests. Each is tried once; retrying is up to the root proxy. */
export class MemberRequestHandler {
  readonly #reactor: Reactor;
  readonly #view: ClusterView;
  readonly #sessions: MemberSessionTable;

  constructor(reactor: Reactor, view: ClusterView, sessions: MemberSessionTable) {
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
  record(session: MemberSession, attached: RegisteredState, claimRequest: RecordRequest): void {
    const { request, nonce, agent } = claimRequest;
    const claim = this.#claimOf(session, attached, claimRequest);
    if (claim === undefined) return;
    if (!isName(agent) || nonce.length === 0 || nonce.length > MAX_NONCE_LENGTH)
      return this.#sessions.refuse(
        session,
        'invalid',
        `invalid claim for agent ${quote(agent)}: the agent name or nonce is malformed`,
      );
    const unknown = (): void => this.#send(session, { type: 'claimUnknown', request });
    if (this.#isFull(session, claim.leaf)) return unknown();
    const { hello, incarnation, lease } = attached;
    const [key, member] = [claimKey(claim, choosePrefix(hello)), memberKey(hello.proxy, choosePrefix(hello))];
    const value = encodeMembershipRecord({ agent: agent as AgentId, nonce, incarnation });
    const operation = buildTxn(
      [
        { key, target: 'create', equals: 0n },
        { key: member, target: 'create', equals: incarnation },
      ],
      { type: 'put', key, value, lease: lease.id },
      [key, member],
    );
    const granted = (token: bigint): void => {
      this.#reactor.report({ type: 'claimed', ...claim, agent, token });
      this.#send(session, { type: 'claimRecorded', request, token: token as FencingToken });
    };
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done' && !isLeaseExpired(outcome)) return unknown();
      if (outcome.status === 'done' && txnSucceeded(outcome) === true) return granted(outcome.header.revision);
      const there = getTxnResult(outcome, 0);
      const holder = there && readClaim(claim, there);
      if (holder?.nonce === nonce && holder.incarnation === incarnation) return granted(holder.token);
      if (getTxnResult(outcome, 1)?.createRevision !== incarnation) {
        this.#send(session, { type: 'claimRefused', request, cause: 'stale-incarnation' });
        return this.#sessions.evict(
          session,
          "the root proxy's registration no longer exists: its lease expired or another instance replaced it",
        );
      }
      return holder === undefined
        ? unknown()
        : this.#send(session, { type: 'claimRefused', request, cause: 'held', holder });
    });
  }

  /** Deletes a claim only if it still has the given token, so a late or repeated release cannot affect a newer claim. */
  release(session: MemberSession, attached: RegisteredState, claimRequest: ReleaseRequest): void {
    const { request, token } = claimRequest;
    const claim = this.#claimOf(session, attached, claimRequest);
    if (claim === undefined) return;
    const unknown = (): void => this.#send(session, { type: 'releaseUnknown', request });
    if (this.#hasManyPending(session)) return unknown();
    const key = claimKey(claim, choosePrefix(attached.hello));
    const operation = buildTxn([{ key, target: 'create', equals: token }], { type: 'delete', key });
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done') return unknown();
      if (txnSucceeded(outcome) === true) this.#reactor.report({ type: 'released', ...claim, token });
      this.#send(session, { type: 'claimReleased', request });
    });
  }

  /** Marks the root proxy as draining, so that agents move to other root proxies. */
  drain(session: MemberSession, attached: RegisteredState): void {
    const { hello, incarnation, lease } = attached;
    const key = memberKey(hello.proxy, choosePrefix(hello));
    const value = encodeMembershipRecord(memberRecord(session, hello, true));
    const operation = buildTxn([{ key, target: 'create', equals: incarnation }], {
      type: 'put',
      key,
      value,
      lease: lease.id,
    });
    this.#sessions.request(session, operation, (outcome) => {
      if (outcome.status !== 'done') return this.#send(session, { type: 'drainAnswered', recorded: false });
      if (txnSucceeded(outcome) !== true)
        return this.#sessions.evict(session, "the root proxy's registration no longer exists");
      attached.record = { value, modRevision: outcome.header.revision };
      this.#reactor.report({ type: 'drained', proxy: hello.proxy, incarnation });
      this.#send(session, { type: 'drainAnswered', recorded: true });
    });
  }

  /** Stops the session's view updates, removes its records by revoking the lease, and replies with `left`. */
  leave(session: MemberSession, attached: RegisteredState): void {
    const { hello, incarnation, lease } = attached;
    attached.leaving = true;
    session.feed = 'none';
    this.#sessions.request(session, { type: 'leaseRevoke', lease: lease.id }, (outcome) => {
      if (outcome.status !== 'done' && !isLeaseExpired(outcome))
        return this.#sessions.end(
          session,
          'store-unavailable',
          "the root proxy's registration could not be removed; it will expire with its lease",
        );
      this.#reactor.report({ type: 'left', proxy: hello.proxy, incarnation });
      this.#send(session, { type: 'left' });
      this.#sessions.end(session, 'answered', 'left');
    });
  }

  #claimOf(
    session: MemberSession,
    { hello }: RegisteredState,
    claimRequest: RecordRequest | ReleaseRequest,
  ): ClaimKey | undefined {
    const { leaf } = claimRequest;
    if (!isName(leaf)) this.#sessions.refuse(session, 'invalid', `claim: invalid leaf cluster name ${quote(leaf)}`);
    else if (leaf !== (hello.site ?? leaf))
      this.#sessions.refuse(session, 'denied', `root proxy ${hello.proxy} is bound to site ${hello.site}, not ${leaf}`);
    else return { leaf: leaf as LeafId, proxy: hello.proxy };
    return undefined;
  }

  #hasManyPending(session: MemberSession): boolean {
    return session.pending >= this.#reactor.config.maxPendingPerSession;
  }

  #isFull(session: MemberSession, leaf: LeafId): boolean {
    const { maxClaimsPerLeaf, tunnelsPerAgent } = this.#reactor.config;
    const maxClaims = tunnelsPerAgent === undefined ? MAX_CLAIMS : MAX_PLACED_CLAIMS;
    const isViewFull = this.#view.claimsOf(leaf) >= maxClaimsPerLeaf || this.#view.claimCount >= maxClaims;
    return isViewFull || this.#hasManyPending(session);
  }

  #send(session: MemberSession, message: SessionReply): void {
    this.#reactor.emit({ type: 'send', session: session.id, message });
  }
}
