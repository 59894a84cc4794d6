import type { Duplex } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { setImmediate as turnOver } from 'node:timers/promises';
import { Lane, outcomeToWire, reasonToWire } from '@xylem/connection';
import type { DialOutcome, LaneMessage, DialTransport, SecuredConnection, StreamPeer } from '@xylem/connection';
import { isName, isPort, isTargetHost } from '@xylem/base';
import { SessionLifetime } from '@xylem/grpc';
import type { SessionLifetimeOptions } from '@xylem/grpc';
import { isUnsigned, readUnverifiedPublicationLogin } from '@xylem/pki/statements';
import { derToPem, parseIdentity, readUriSansFromPem } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { carry } from '@xylem/wire';
import { forwardEarlyData } from '../routing/early-data.ts';
import type { RoutedDialResult } from '../routing/open-connection.ts';
import type { DialRouter, DialHandle } from '../routing/router.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { authorizeLane } from '@xylem/proxy/operations/callers';
import type { RoleGuard } from '@xylem/proxy/operations/callers';
import type { RevocationChecker } from '../auth/revocation-checker.ts';
import { CLIENT_TIMEOUT_MS, createClientTimeoutError } from '../net/client-timeout.ts';
import type { PeerPool } from '../peers/peers.ts';
import type { AgentLanePool } from '../tunnels/lane-pool.ts';

export interface ProxyLaneServerDeps {
  readonly guard: RoleGuard;
  readonly dials: DialRouter;
  readonly lanePool: AgentLanePool;
  readonly peers: Pick<PeerPool, 'nextRegionMs'>;
  readonly revoked: RevocationChecker;
  readonly lifetime: SessionLifetimeOptions;
  /** The value of `limits.clientTimeoutMs`. */
  readonly clientTimeoutMs?: number | undefined;
}

/** A client's raw byte stream that another root proxy relays over a lane. */
export interface RelayedStream {
  readonly stream: Duplex;
  readonly via: string;
  readonly relay: carry.Relay;
}

interface ServedLane {
  readonly peer: StreamPeer;
  readonly kind: 'agent' | 'share' | 'user' | 'proxy';
  readonly life: SessionLifetime;
}

/** Idle timeout. The other end normally closes an unused lane much earlier. */
const QUIET_MS = 180_000;
/** Heartbeat interval. A client fails over to another root proxy after two intervals without a heartbeat. */
const BEAT_MS = 5_000;

/** Maximum idle lanes per user or root proxy. Each uses about 50 KB, and excess lanes are closed. */
const MAX_FREE = 256;

/**
 * Size limit for the user's credentials in a dial, which are forwarded to the agent. Two certificates and a signature
 * take 1.5 KB.
 */
const MAX_REQUEST_BYTES = 16 * 1_024;

/** The identity and credentials of the caller of a dial. */
export type DialCaller = Pick<
  RouterDialRequest,
  | 'user'
  | 'delegation'
  | 'path'
  | 'grantOnly'
  | 'login'
  | 'tokenRoot'
  | 'userRequest'
  | 'reauthorize'
  | 'source'
  | 'hops'
  | 'isRecorded'
  | 'publishedClient'
>;

/** The reason why a dial was rejected, with a one-line message for the user. */
export interface DialRejection {
  readonly refused: 'invalid' | 'denied' | 'overloaded';
  readonly detail: string;
}

const UNSIGNED: DialRejection = {
  refused: 'denied',
  detail:
    'the dial is not signed: use xylem connect, or send the access token in metadata authorization: Bearer <token>',
};

/** Checks that the dial's signing certificate belongs to the user of this connection, and returns the caller. */
export function identifyDialSigner(
  { userRequest }: carry.Open,
  user: string,
  { certificate, uris, address }: Pick<StreamPeer, 'certificate' | 'uris' | 'address'>,
): DialCaller | DialRejection {
  if (userRequest === undefined) return UNSIGNED;
  const signer = userRequest.who?.$case === 'certificate' ? userRequest.who.value.certificates[0] : undefined;
  const isOwn = signer !== undefined && certificate !== undefined && Buffer.compare(signer, certificate) === 0;
  // Accept a renewed certificate of the same user.
  if (!isOwn && (signer === undefined || !isDeepStrictEqual(readUriSansFromPem(derToPem(signer)), uris))) {
    return {
      refused: 'denied',
      detail: 'the dial is signed by a different user than the one who opened the connection',
    };
  }
  return { hops: 0, path: 'client', user, userRequest, source: address };
}

/** Serves incoming lanes from agents, users and other root proxies. */
export class ProxyLaneServer {
  readonly #deps: ProxyLaneServerDeps;
  /** Number of idle lanes per identity. */
  readonly #freeOf = new Map<string, number>();
  readonly #served = new Map<Lane, ServedLane>();
  #beats: NodeJS.Timeout | undefined;

  constructor(deps: ProxyLaneServerDeps) {
    this.#deps = deps;
  }

  /**
   * Takes ownership of a lane. Returns its stream if the peer uses the lane to relay a client's connection.
   *
   * @param via The root proxy that relays this lane, if any.
   */
  async serve(
    lane: Lane,
    peer: SecuredConnection['peer'],
    port: 'public' | 'peer',
    via?: string,
  ): Promise<RelayedStream | undefined> {
    const { guard, revoked, lanePool } = this.#deps;
    const refusal = revoked.refusal(peer);
    if (refusal !== undefined) {
      const reset = { reason: reasonToWire('denied'), detail: refusal.detail, revocationCode: refusal.reason };
      lane.send({ $case: 'reset', value: reset });
      lane.close();
      return undefined;
    }
    const holder = authorizeLane(peer, guard, port);
    if (holder.kind === 'problem') {
      lane.fail('denied', holder.detail);
      return undefined;
    }
    this.#keep(lane, peer, holder.kind === 'delegate' ? 'user' : holder.kind);
    if (holder.kind !== 'agent' && holder.kind !== 'share') return this.#serveDials(lane, peer, holder);
    lanePool.opened(holder.leaf, holder.agent, lane, via);
    return undefined;
  }

  /** Serves the dials on a lane sequentially. */
  async #serveDials(
    lane: Lane,
    peer: StreamPeer,
    holder: Extract<Identity, { kind: 'user' | 'delegate' | 'proxy' }>,
  ): Promise<RelayedStream | undefined> {
    const name = peer.uris.join();
    for (let message = await this.#whileFree(lane, name); message; message = await this.#whileFree(lane, name)) {
      // Relays cannot be nested, because a relayed connection counts as one to the public port.
      if (holder.kind === 'proxy' && message.$case === 'relay')
        return { stream: lane.release(), via: holder.proxy, relay: message.value };
      const done = lane.done();
      const open = readOpenRequest(lane, message);
      const caller =
        open &&
        (holder.kind !== 'proxy'
          ? { ...identifyDialSigner(open, holder.user, peer), delegation: holder.delegation }
          : identifyForwardedCaller(open, holder.proxy, this.#deps.guard.domain));
      const isCarried = open && caller && (await serveDial(lane, open, caller, this.#deps.dials));
      // Yield to the event loop after each rejection, because one read can contain thousands of dials.
      await (isCarried === true ? done : turnOver());
    }
    lane.close();
    return undefined;
  }

  /** Fails the lanes of users and peers, so that their connections resume through another root proxy. */
  leave(): void {
    for (const [lane, { kind }] of this.#served) {
      if (kind === 'user' || kind === 'proxy') lane.fail('tunnel-lost', 'the root proxy is shutting down');
    }
  }

  /** Closes the lanes of matching peers and returns their number. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const matching = [...this.#served.values()].filter(({ peer }) => matches(peer));
    for (const { life } of matching) life.cut(detail);
    return matching.length;
  }

  close(): void {
    clearInterval(this.#beats);
    for (const lane of this.#served.keys()) lane.fail('shutdown', 'the root proxy is shutting down');
  }

  #keep(lane: Lane, peer: SecuredConnection['peer'], kind: ServedLane['kind']): void {
    const ending = {
      retire: () => undefined,
      // With `tunnel-lost`, a peer that has a newer certificate can resume its connection on another lane.
      destroy: (isExpired: boolean) =>
        lane.fail(isExpired || this.#deps.revoked.isDistrusted(peer) ? 'tunnel-lost' : 'denied', peer.ending ?? ''),
    };
    const endsWithCertificate = kind === 'user' || kind === 'share';
    const life = new SessionLifetime(peer, ending, { ...this.#deps.lifetime, endsWithCertificate });
    this.#served.set(lane, { peer, kind, life });
    if (kind === 'user') lane.heartbeatFields = () => ({ nextRegionMs: this.#deps.peers.nextRegionMs });
    if (kind === 'user') this.#beats ??= setInterval(() => this.#beat(), BEAT_MS).unref();
    void lane.closed.then(() => {
      this.#served.delete(lane);
      life.over();
    });
  }

  /**
   * Sends heartbeats, so that clients detect a frozen or partitioned proxy. Peer lanes get none, because they can
   * switch to raw bytes at any time.
   */
  #beat(): void {
    const { clientTimeoutMs = CLIENT_TIMEOUT_MS } = this.#deps;
    for (const [lane, { kind }] of this.#served) {
      if (kind !== 'user') continue;
      // Heartbeats also detect a dead client behind a load balancer, where the TCP connection to the balancer stays
      // healthy.
      const isGone = lane.peerSendsHeartbeats && lane.countSilence() * BEAT_MS >= clientTimeoutMs;
      // Unlike `tunnel-lost`, `timeout` makes the agent reset its connection to the node without waiting for a resume.
      if (isGone) lane.fail('timeout', createClientTimeoutError(clientTimeoutMs).message);
      else lane.beat();
    }
  }

  /** Waits on an idle lane for the first message of the next connection. */
  async #whileFree(lane: Lane, holder: string): Promise<LaneMessage | undefined> {
    const others = this.#freeOf.get(holder) ?? 0;
    if (others >= MAX_FREE) return undefined;
    this.#freeOf.set(holder, others + 1);
    const message = await lane.next(QUIET_MS);
    const left = (this.#freeOf.get(holder) ?? 1) - 1;
    if (left === 0) this.#freeOf.delete(holder);
    else this.#freeOf.set(holder, left);
    return message;
  }
}

function identifyForwardedCaller(
  { hops, user, userRequest, recorded: isRecorded, publishedClient, grantOnly }: carry.Open,
  proxy: string,
  domain: string,
): DialCaller | DialRejection {
  if (hops !== 1)
    return { refused: 'invalid', detail: `invalid hop count ${hops}: a forwarded dial must have exactly 1 hop` };
  // Reject unsigned dials from peers. If this root proxy holds the user's session, the agent would accept an unsigned
  // dial as coming from that user.
  if (userRequest?.signature === undefined || isUnsigned(userRequest.signature))
    return { refused: 'denied', detail: 'a forwarded dial must be signed by its user' };
  // Track a publication's connections under the publication's own login, so that they survive the user's password
  // change and close when the publication is removed. The session is only read here; the agent verifies it.
  const { who } = userRequest;
  const login = who?.$case === 'session' ? readUnverifiedPublicationLogin(who.value) : undefined;
  const [der] = who?.$case === 'certificate' ? who.value.certificates : [];
  // The agent also verifies the certificate. Parsing is costly, so parse only a certificate whose bytes suggest a
  // delegated login.
  const uris = der?.includes('/delegate/') === true ? readUriSansFromPem(derToPem(der)) : undefined;
  const holder = uris === undefined || 'kind' in uris ? undefined : parseIdentity(uris, domain);
  const delegation = holder?.kind === 'delegate' ? holder.delegation : undefined;
  const forwarded = { hops, user, delegation, userRequest, isRecorded, publishedClient, grantOnly };
  return { ...forwarded, path: 'peer', source: `proxy/${proxy}`, ...(login !== undefined && { login }) };
}

export type ValidOpenRequest = carry.Open & { readonly target: carry.Target };

/** Validates an open request. If it is invalid, sends the error to the requester and returns undefined. */
export function readOpenRequest(
  requester: DialTransport,
  message: LaneMessage | undefined,
): ValidOpenRequest | undefined {
  const open =
    message?.$case === 'open' ? validateOpenRequest(message.value) : 'the first message must be an open message';
  if (typeof open !== 'string') return open;
  answer(requester, 'invalid', open);
  return undefined;
}

/**
 * Dials and starts forwarding. Returns false if the requester disconnected or the dial failed. A failure is also
 * reported to the requester.
 */
export async function serveDial(
  requester: DialTransport,
  open: ValidOpenRequest,
  caller: DialCaller | DialRejection,
  dials: Pick<DialRouter, 'dial'>,
): Promise<boolean> {
  if ('refused' in caller) {
    answer(requester, caller.refused, caller.detail);
    return false;
  }
  const { target, timeoutMs, traceparent, resume, probe } = open;
  const seal = requester instanceof Lane ? open.seal : undefined;
  const hasEarlyData = caller.path === 'peer' || caller.userRequest.wantsHostKey === true;
  const earlyData = requester instanceof Lane && hasEarlyData ? forwardEarlyData(requester) : undefined;
  const dial = dials.dial({ ...target, timeoutMs, ...caller, resume, traceparent, seal, probe, earlyData });
  const result = await answerWhileOpen(requester, dial);
  if (result === undefined) {
    dial.abandon();
    return false;
  }
  const route = { via: [...result.via], earlyDataToken: result.earlyDataToken, legs: result.legs };
  if (result.outcome !== 'connected') {
    const earlyDataUnused = caller.path === 'peer' ? result.isInDoubt !== true : undefined;
    answer(requester, result.outcome, result.detail, { ...route, earlyDataUnused, denialReason: result.reason });
    return false;
  }
  const { connection } = result;
  if (connection.dial.sealed !== undefined && requester instanceof Lane) {
    answer(requester, 'connected', '', { ...route, sealed: true, siteProof: result.siteProof });
    connection.seal(requester);
    return true;
  }
  const { receivedBytes, grant } = connection.dial;
  const shown = caller.path === 'peer' ? grant : grant && { ...grant, hostNodes: undefined };
  answer(requester, 'connected', '', { ...route, receivedBytes, grant: shown });
  connection.carry(requester, requester instanceof Lane ? connection.lane : connection.usersEnd());
  return true;
}

function answer(to: DialTransport, outcome: DialOutcome, detail: string, fields: Partial<carry.Outcome> = {}): void {
  const denialReason = outcome === 'denied' ? (fields.denialReason ?? 'other') : undefined;
  to.send({ $case: 'outcome', value: { code: outcomeToWire(outcome), detail, via: [], ...fields, denialReason } });
}

/** Waits for the dial's result. Resolves to undefined if the requester disconnects first. */
async function answerWhileOpen(requester: DialTransport, dial: DialHandle): Promise<RoutedDialResult | undefined> {
  const { promise, resolve } = Promise.withResolvers<RoutedDialResult | undefined>();
  requester.onClosed = () => resolve(undefined);
  if (!requester.isOpen) resolve(undefined);
  void dial.answer.then(resolve);
  const result = await promise;
  requester.onClosed = undefined;
  return result;
}

/** Returns the validated request, or an error message. */
function validateOpenRequest(open: carry.Open): ValidOpenRequest | string {
  const { target, userRequest, resume } = open;
  if (target === undefined) return 'open.target is missing';
  if (!isName(target.leaf)) return 'target.leaf is not a valid name: use 1 to 63 characters from a-z, 0-9 and "-"';
  if (!isTargetHost(target.node))
    return 'target.node is not a valid name: use 1 to 63 characters from a-z, 0-9 and "-"';
  if (target.port !== 0 && !isPort(target.port)) return `target.port ${target.port} is not a valid port`;
  if (resume !== undefined && carry.Resume.encode(resume).finish().length > MAX_REQUEST_BYTES)
    return 'open.resume is too long';
  const tooLong =
    userRequest !== undefined && carry.UserRequest.encode(userRequest).finish().length > MAX_REQUEST_BYTES;
  return tooLong ? 'open.user_request is too long' : { ...open, target };
}
