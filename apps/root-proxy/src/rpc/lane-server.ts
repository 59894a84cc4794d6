import type { Duplex } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { setImmediate as turnOver } from 'node:timers/promises';
import { Lane, outcomeToWire } from '@xylem/connection';
import type { DialOutcome, LaneMessage, Requester, Secured, StreamPeer } from '@xylem/connection';
import { isName, isPort } from '@xylem/base';
import { SessionLife } from '@xylem/grpc';
import type { LifetimeOptions } from '@xylem/grpc';
import { isUnsigned } from '@xylem/trust/tokens';
import { pemOfDer, readOwnUris } from '@xylem/trust/pki';
import type { Identity } from '@xylem/trust/pki';
import { carry } from '@xylem/wire';
import type { DialRouter, DialHandle, RoutedDialResult } from '../routing/router.ts';
import type { RouterDialRequest } from '../routing/types.ts';
import { authoriseLane } from '../auth/roles.ts';
import type { RoleGuard } from '../auth/roles.ts';
import type { RevocationChecker } from '../auth/revocation-checker.ts';
import { CLIENT_TIMEOUT_MS, createClientTimeoutError } from '../net/client-timeout.ts';
import type { AgentLanePool } from '../tunnels/lane-pool.ts';

export interface ProxyLaneServerDeps {
  readonly guard: RoleGuard;
  readonly dials: DialRouter;
  readonly lanePool: AgentLanePool;
  readonly revoked: RevocationChecker;
  readonly lifetime: LifetimeOptions;
  /** `limits.clientTimeoutMs` */
  readonly clientTimeoutMs?: number | undefined;
}

/** A lane that another root proxy has turned into the raw bytes of a client. */
export interface RelayedStream {
  readonly stream: Duplex;
  readonly via: string;
  readonly relay: carry.Relay;
}

interface ServedLane {
  readonly peer: StreamPeer;
  readonly kind: 'agent' | 'user' | 'proxy';
  readonly life: SessionLife;
}

/** The other end closes a lane that it does not need long before this. */
const QUIET_MS = 180_000;
/** A user's client that hears nothing for two such times goes to another root proxy. */
const BEAT_MS = 5_000;

/** Free lanes of one user or root proxy. Each holds about 50 KB; more are closed. */
const MAX_FREE = 256;

/** The user's part of a dial travels in one message on a shared tunnel. Two certificates and a signature take 1.5 KB. */
const MAX_REQUEST_BYTES = 16 * 1_024;

/** Whose dial it is. */
export type DialCaller = Pick<
  RouterDialRequest,
  'user' | 'login' | 'userRequest' | 'reauthorize' | 'source' | 'hops' | 'isRecorded'
>;

/** Why there is no dial, in one line for the user. */
export interface DialRejection {
  readonly refused: 'invalid' | 'denied' | 'overloaded';
  readonly detail: string;
}

const UNSIGNED: DialRejection = {
  refused: 'denied',
  detail:
    'the dial is not signed: use xylem connect, or send the access token in metadata authorization: Bearer <token>',
};

/** A dial that the user of this connection signed. */
export function identifyDialSigner(
  { userRequest }: carry.Open,
  user: string,
  { certificate, uris, address }: Pick<StreamPeer, 'certificate' | 'uris' | 'address'>,
): DialCaller | DialRejection {
  if (userRequest === undefined) return UNSIGNED;
  const signer = userRequest.who?.$case === 'certificate' ? userRequest.who.value.certificates[0] : undefined;
  const isOwn = signer !== undefined && certificate !== undefined && Buffer.compare(signer, certificate) === 0;
  // A renewed certificate is another one of the same user.
  if (!isOwn && (signer === undefined || !isDeepStrictEqual(readOwnUris(pemOfDer(signer)), uris))) {
    return { refused: 'denied', detail: 'the dial is signed by another user than that of the connection' };
  }
  return { hops: 0, user, userRequest, source: address };
}

/** Serves the lanes that come to this root proxy: of agents, users and other root proxies. */
export class ProxyLaneServer {
  readonly #deps: ProxyLaneServerDeps;
  /** Lanes without a connection, by their holder. */
  readonly #freeOf = new Map<string, number>();
  readonly #served = new Map<Lane, ServedLane>();
  #beats: NodeJS.Timeout | undefined;

  constructor(deps: ProxyLaneServerDeps) {
    this.#deps = deps;
  }

  /** Takes a lane over for its whole life, unless it turns into a relay. */
  async serve(lane: Lane, peer: Secured['peer'], isRelayed: boolean): Promise<RelayedStream | undefined> {
    const { guard, revoked, lanePool } = this.#deps;
    const refusal = revoked.refusal(peer);
    const holder = refusal === undefined ? authoriseLane(peer, guard) : ({ kind: 'problem', detail: refusal } as const);
    if (holder.kind === 'problem') {
      lane.fail('denied', holder.detail);
      return undefined;
    }
    this.#keep(lane, peer, holder.kind);
    if (holder.kind !== 'agent') return this.#serveDials(lane, peer, holder, isRelayed);
    lanePool.opened(holder.leaf, holder.agent, lane, isRelayed);
    return undefined;
  }

  /** One after the other. */
  async #serveDials(
    lane: Lane,
    peer: StreamPeer,
    holder: Extract<Identity, { kind: 'user' | 'proxy' }>,
    isRelayed: boolean,
  ): Promise<RelayedStream | undefined> {
    const name = peer.uris.join();
    for (let message = await this.#whileFree(lane, name); message; message = await this.#whileFree(lane, name)) {
      // Relays within relays would stack TLS on TLS without end.
      if (holder.kind === 'proxy' && message.$case === 'relay' && !isRelayed)
        return { stream: lane.release(), via: holder.proxy, relay: message.value };
      const done = lane.done();
      const open = readOpenRequest(lane, message);
      const asker =
        open &&
        (holder.kind === 'user'
          ? identifyDialSigner(open, holder.user, peer)
          : identifyForwardedCaller(open, holder.proxy));
      const isCarried = open && asker && (await serveDial(lane, open, asker, this.#deps.dials));
      // A turn of the event loop for each refusal: thousands of dials fit into one read.
      await (isCarried === true ? done : turnOver());
    }
    lane.close();
    return undefined;
  }

  /** Sends users and other root proxies elsewhere, with the connections that they have here. */
  leave(): void {
    for (const [lane, { kind }] of this.#served) {
      if (kind !== 'agent') lane.fail('tunnel-lost', 'the root proxy is about to stop');
    }
  }

  /** Ends the lanes of these peers. Returns how many there were. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const matching = [...this.#served.values()].filter(({ peer }) => matches(peer));
    for (const { life } of matching) life.cut(detail);
    return matching.length;
  }

  close(): void {
    clearInterval(this.#beats);
    for (const lane of this.#served.keys()) lane.fail('shutdown', 'the root proxy stops');
  }

  #keep(lane: Lane, peer: Secured['peer'], kind: ServedLane['kind']): void {
    const ending = {
      retire: () => undefined,
      // After another login the connection goes on over another lane.
      destroy: (isExpired: boolean) => lane.fail(isExpired ? 'tunnel-lost' : 'denied', peer.ending ?? ''),
    };
    const life = new SessionLife(peer, ending, { ...this.#deps.lifetime, endsWithCertificate: kind === 'user' });
    this.#served.set(lane, { peer, kind, life });
    if (kind === 'user') this.#beats ??= setInterval(() => this.#beat(), BEAT_MS).unref();
    void lane.closed.then(() => {
      this.#served.delete(lane);
      life.over();
    });
  }

  /** So that a user's client notices when this process is frozen, or cut off. A root proxy's lane may turn into raw bytes at any moment. */
  #beat(): void {
    const { clientTimeoutMs = CLIENT_TIMEOUT_MS } = this.#deps;
    for (const [lane, { kind }] of this.#served) {
      if (kind !== 'user') continue;
      // Heartbeats also show a client that vanishes behind a load balancer, whose TCP connection to us stays healthy.
      const isGone = lane.peerSendsHeartbeats && lane.countSilence() * BEAT_MS >= clientTimeoutMs;
      // Unlike `tunnel-lost`, this reason makes the agent reset the node without waiting for a resume.
      if (isGone) lane.fail('timeout', createClientTimeoutError(clientTimeoutMs).message);
      else lane.beat();
    }
  }

  /** The message that begins the next connection. */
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
  { hops, user, userRequest, recorded: isRecorded }: carry.Open,
  proxy: string,
): DialCaller | DialRejection {
  if (hops !== 1) return { refused: 'invalid', detail: `a forwarded dial has passed 1 root proxy, not ${hops}` };
  // An agent takes a dial without a signature from the root proxy of its session, and that may be this one.
  if (userRequest?.signature === undefined || isUnsigned(userRequest.signature))
    return { refused: 'denied', detail: 'a forwarded dial must be signed by its user' };
  return { hops, user, userRequest, source: `proxy/${proxy}`, isRecorded };
}

/** A request for a connection that is well formed. */
export type ValidOpenRequest = carry.Open & { readonly target: carry.Target };

/** undefined: the message is no such request, and the requester was told why. */
export function readOpenRequest(requester: Requester, message: LaneMessage | undefined): ValidOpenRequest | undefined {
  const open = message?.$case === 'open' ? validateOpenRequest(message.value) : 'the first message must be open';
  if (typeof open !== 'string') return open;
  answer(requester, 'invalid', open);
  return undefined;
}

/** Makes the connection and carries it. False: there is none, and the requester was told why. */
export async function serveDial(
  requester: Requester,
  open: ValidOpenRequest,
  asker: DialCaller | DialRejection,
  dials: Pick<DialRouter, 'dial'>,
): Promise<boolean> {
  if ('refused' in asker) {
    answer(requester, asker.refused, asker.detail);
    return false;
  }
  const { target, timeoutMs, traceparent, resume } = open;
  const dial = dials.dial({ ...target, timeoutMs, ...asker, resume, traceparent });
  const result = await answerWhileOpen(requester, dial);
  if (result === undefined) {
    dial.abandon();
    return false;
  }
  if (result.outcome !== 'connected') {
    answer(requester, result.outcome, result.detail, result.via);
    return false;
  }
  const { connection } = result;
  answer(requester, 'connected', '', result.via, connection.dial.receivedBytes);
  connection.carry(requester, requester instanceof Lane ? connection.lane : connection.usersEnd());
  return true;
}

function answer(
  to: Requester,
  outcome: DialOutcome,
  detail: string,
  via: readonly string[] = [],
  receivedBytes?: bigint,
): void {
  to.send({ $case: 'outcome', value: { code: outcomeToWire(outcome), detail, via: [...via], receivedBytes } });
}

/** undefined: the requester went away before. */
async function answerWhileOpen(requester: Requester, dial: DialHandle): Promise<RoutedDialResult | undefined> {
  const { promise, resolve } = Promise.withResolvers<RoutedDialResult | undefined>();
  requester.onClosed = () => resolve(undefined);
  if (!requester.isOpen) resolve(undefined);
  void dial.answer.then(resolve);
  const result = await promise;
  requester.onClosed = undefined;
  return result;
}

/** Returns the fault of a malformed request as text. */
function validateOpenRequest(open: carry.Open): ValidOpenRequest | string {
  const { target, userRequest, resume } = open;
  if (target === undefined) return 'open names no target';
  if (!isName(target.leaf)) return 'target.leaf is not a name: 1 to 63 of a-z, 0-9 and "-"';
  if (!isName(target.node)) return 'target.node is not a name: 1 to 63 of a-z, 0-9 and "-"';
  if (target.port !== 0 && !isPort(target.port)) return `target.port ${target.port} is no port`;
  if (resume !== undefined && carry.Resume.encode(resume).finish().length > MAX_REQUEST_BYTES)
    return 'open.resume is too long';
  const tooLong =
    userRequest !== undefined && carry.UserRequest.encode(userRequest).finish().length > MAX_REQUEST_BYTES;
  return tooLong ? 'open.user_request is too long' : { ...open, target };
}
