import type { Duplex } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { Lane, outcomeToWire } from '@xylem/connection';
import type { DialOutcome, LaneMessage, Requester } from '@xylem/connection';
import { isName, isPort } from '@xylem/base';
import type { OpenLane, StreamPeer } from '@xylem/grpc';
import { isUnsigned, pemOfDer, readOwnUris } from '@xylem/trust';
import { carry } from '@xylem/wire';
import type { Dials } from './dials/dials.ts';
import type { Dial, DialAnswer, DialOrder } from './dials/types.ts';
import { laneHolder } from './handlers/authority.ts';
import type { Guard } from './handlers/authority.ts';
import type { TunnelConnections } from './relay/connections.ts';
import type { RelayedAgents } from './relay/inbound.ts';
import type { AgentLanes } from './tunnels/agent-lanes.ts';

export interface LaneParts {
  readonly guard: Guard;
  readonly dials: Dials;
  readonly agentLanes: AgentLanes;
  readonly connections: TunnelConnections;
  readonly relayed: RelayedAgents;
  /** Serves a browser that another root proxy relays. */
  readonly browser: (stream: Duplex, source: string) => void;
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
export type Asker = Pick<DialOrder, 'user' | 'login' | 'userRequest' | 'askAgain' | 'source' | 'hops' | 'isRecorded'>;

/** Why there is no dial, in one line for the user. */
export interface Refusal {
  readonly refused: 'invalid' | 'denied' | 'overloaded';
  readonly detail: string;
}

const UNSIGNED: Refusal = {
  refused: 'denied',
  detail:
    'the dial is not signed: use xylem connect, or send the access token in metadata authorization: Bearer <token>',
};

/** A dial that the user of this connection signed. */
export function signedDial(
  userRequest: carry.UserRequest | undefined,
  user: string,
  { certificate, uris, address }: Pick<StreamPeer, 'certificate' | 'uris' | 'address'>,
): Asker | Refusal {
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
export class Lanes {
  readonly #parts: LaneParts;
  /** Lanes without a connection, by their holder. */
  readonly #freeOf = new Map<string, number>();
  /** Of users and other root proxies. */
  readonly #lanes = new Set<Lane>();
  #beats: NodeJS.Timeout | undefined;

  constructor(parts: LaneParts) {
    this.#parts = parts;
  }

  /** Takes a lane over for its whole life. */
  readonly serve = ({ lane, peer }: OpenLane): void => {
    const holder = laneHolder(peer, this.#parts.guard);
    if (holder.kind === 'problem') return lane.fail('denied', holder.detail);
    if (holder.kind === 'agent') {
      const { agentLanes, connections } = this.#parts;
      // An agent's connection to the public port is closed unless it attaches, or turns out to be a lane.
      const arrival = connections.attach(peer.address);
      const isRelayed = arrival.kind === 'admitted' && arrival.connection.via !== undefined;
      return agentLanes.opened(holder.leaf, holder.agent, lane, isRelayed);
    }
    const { dials } = this.#parts;
    this.#beatFor(lane);
    const next = async (): Promise<void> => {
      const message = await this.#whileFree(lane, peer.uris.join());
      if (message === undefined) return lane.close();
      switch (holder.kind) {
        case 'user': {
          const { user } = holder;
          const asker = ({ userRequest }: carry.Open): Asker | Refusal => signedDial(userRequest, user, peer);
          if (!(await serveDial(lane, message, dials, asker))) later();
          return;
        }
        case 'proxy':
          if (message.$case === 'relay') return this.#relayed(lane.release(), holder.proxy, message.value);
          if (!(await serveDial(lane, message, dials, forwardedBy(holder.proxy)))) later();
      }
    };
    // A turn of the event loop for each: thousands of dials that are refused at once fit into one read.
    const later = (): void => void setImmediate(() => void next());
    lane.onFree = () => void next();
    void next();
  };

  /** Sends users and other root proxies elsewhere, with the connections that they have here. */
  leave(): void {
    for (const lane of [...this.#lanes]) lane.fail('tunnel-lost', 'the root proxy is about to stop');
  }

  /** So that a user's client notices when this process is frozen, or cut off. */
  #beatFor(lane: Lane): void {
    const lanes = this.#lanes.add(lane);
    this.#beats ??= setInterval(() => lanes.forEach((each) => each.beat()), BEAT_MS).unref();
    void lane.closed.then(() => {
      lanes.delete(lane);
      if (lanes.size > 0) return;
      clearInterval(this.#beats);
      this.#beats = undefined;
    });
  }

  #relayed(stream: Duplex, proxy: string, relay: carry.Relay): void {
    if (relay.page) this.#parts.browser(stream, relay.source);
    else this.#parts.relayed.take(stream, proxy, relay);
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

function forwardedBy(proxy: string): (open: carry.Open) => Asker | Refusal {
  return ({ hops, user, userRequest, recorded: isRecorded }) => {
    if (hops !== 1) return { refused: 'invalid', detail: `a forwarded dial has passed 1 root proxy, not ${hops}` };
    // An agent takes a dial without a signature from the root proxy of its session, and that may be this one.
    if (userRequest?.signature === undefined || isUnsigned(userRequest.signature))
      return { refused: 'denied', detail: 'a forwarded dial shows who asks for it' };
    return { hops, user, userRequest, source: `proxy/${proxy}`, isRecorded };
  };
}

/** Makes the connection that `message` asks for. False: there is none, and the requester was told why. */
export async function serveDial(
  requester: Requester,
  message: LaneMessage | undefined,
  dials: Pick<Dials, 'dial'>,
  asker: (open: carry.Open) => Asker | Refusal | Promise<Asker | Refusal>,
): Promise<boolean> {
  const answer = (outcome: DialOutcome, detail: string, via: readonly string[] = [], receivedBytes?: bigint): void =>
    requester.send({
      $case: 'outcome',
      value: { code: outcomeToWire(outcome), detail, via: [...via], receivedBytes },
    });
  const open = message?.$case === 'open' ? message.value : undefined;
  const problem = problemOf(open);
  if (open?.target === undefined || problem !== undefined) {
    answer('invalid', problem ?? 'open names no target');
    return false;
  }
  const asked = await asker(open);
  if ('refused' in asked) {
    answer(asked.refused, asked.detail);
    return false;
  }
  const { leaf, node, port } = open.target;
  const { timeoutMs, traceparent, resume } = open;
  const dial = dials.dial({ leaf, node, port, timeoutMs, ...asked, resume, traceparent });
  const result = await answerWhileOpen(requester, dial);
  if (result === undefined) {
    dial.abandon();
    return false;
  }
  if (result.outcome !== 'connected') {
    answer(result.outcome, result.detail, result.via);
    return false;
  }
  const { connection } = result;
  answer('connected', '', result.via, connection.dial.receivedBytes);
  const towardsNode = requester instanceof Lane ? connection.lane : connection.usersEnd();
  connection.carry(requester, towardsNode);
  return true;
}

/** undefined: the requester went away before. */
async function answerWhileOpen(requester: Requester, { answer }: Dial): Promise<DialAnswer | undefined> {
  const { promise, resolve } = Promise.withResolvers<DialAnswer | undefined>();
  requester.onClosed = () => resolve(undefined);
  if (!requester.isOpen) resolve(undefined);
  void answer.then(resolve);
  const result = await promise;
  requester.onClosed = undefined;
  return result;
}

function problemOf(open: carry.Open | undefined): string | undefined {
  if (open === undefined) return 'the first message must be open';
  const { target, userRequest, resume } = open;
  if (target === undefined) return 'open names no target';
  if (!isName(target.leaf)) return 'target.leaf is not a name: 1 to 63 of a-z, 0-9 and "-"';
  if (!isName(target.node)) return 'target.node is not a name: 1 to 63 of a-z, 0-9 and "-"';
  if (target.port !== 0 && !isPort(target.port)) return `target.port ${target.port} is no port`;
  if (resume !== undefined && carry.Resume.encode(resume).finish().length > MAX_REQUEST_BYTES)
    return 'open.resume is too long';
  const tooLong =
    userRequest !== undefined && carry.UserRequest.encode(userRequest).finish().length > MAX_REQUEST_BYTES;
  return tooLong ? 'open.user_request is too long' : undefined;
}
