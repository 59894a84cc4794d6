import { Connection, notResumed, UsersEnd } from '@xylem/connection';
import type { Lane, ResetReason, Resume, Resumed, Side } from '@xylem/connection';
import { now } from '../clock.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { Dials } from './dials.ts';
import type { LaneWay } from './next-way.ts';
import type { DialOrder, LiveConnection } from './types.ts';

/** For one try to go on with a connection over another way. */
const RESUME_MS = 3_000;

export interface Cut {
  readonly reason: ResetReason;
  readonly detail: string;
}

/** The facts of a dial that a node has accepted. */
interface Connected {
  readonly id: string;
  readonly order: DialOrder;
  /** The real one, also where the order names none. */
  readonly port: number;
  readonly agent: string;
  /** Of a connection that goes on: how much the agent has received. */
  readonly receivedBytes: bigint | undefined;
  /** Gives the place in the quotas back. */
  readonly leave: () => void;
}

/** A connection whose node has accepted. The asker has to call `carry`, once. */
export class OpenConnection {
  readonly dial: Connected;
  readonly openedAt = now();
  /** Both change when the connection goes on over another way. */
  way: LaneWay;
  lane: Lane;
  readonly #dials: Dials;
  #carried: Connection | undefined;
  #cut: Cut | undefined;
  #isUsersEnd = false;

  constructor(dials: Dials, dial: Connected, way: LaneWay, lane: Lane) {
    this.#dials = dials;
    this.dial = dial;
    this.way = way;
    this.lane = lane;
  }

  /** To the agent that carries it now; undefined where another root proxy has that tunnel. */
  get tunnel(): Tunnel | undefined {
    return this.way.kind === 'tunnel' ? this.way.tunnel : undefined;
  }

  /** The side towards the node for a user whose end is here: it outlives the lane. Once. */
  usersEnd(): Side {
    this.#isUsersEnd = true;
    return new UsersEnd(this.lane, (from) => this.#resume(from));
  }

  /** Carries bytes between the two sides until both have ended. */
  carry(user: Side, node: Side = this.usersEnd()): Connection {
    const { order } = this.dial;
    const carried = new Connection(user, node, this.#dials.gateFor(order));
    carried.owner = order.user;
    this.#carried = carried;
    const early = this.#cut ?? this.#dials.aborted;
    if (early !== undefined) carried.abort(early.reason, early.detail);
    void carried.closed.then((end) => this.#dials.closed(this, end));
    return carried;
  }

  /** Resets the connection at both ends, now or as soon as it is carried. */
  cut(reason: ResetReason, detail: string): void {
    this.#cut = { reason, detail };
    this.#carried?.abort(reason, detail);
  }

  /** This root proxy stops: a user's own client goes on through another one, and other users see a reset. */
  sendAway(reason: ResetReason, detail: string): void {
    if (this.#isUsersEnd) this.#carried?.abort(reason, detail);
    else this.lane.fail('tunnel-lost', detail);
  }

  shown(): LiveConnection {
    const { id, order, port } = this.dial;
    const { user, leaf, node, source, hops } = order;
    const { upBytes = 0, downBytes = 0 } = this.#carried ?? {};
    return { id, user, leaf, node, port, source, hops, ageMs: now() - this.openedAt, upBytes, downBytes };
  }

  /** Finds another way to the agent that has this connection. */
  async #resume({ attempt, receivedBytes }: Parameters<Resume>[0]): Promise<Resumed> {
    const dials = this.#dials;
    if (dials.aborted !== undefined) return { kind: 'over', ...dials.aborted };
    const { order, agent } = this.dial;
    const { leaf, node, port, userRequest, askAgain } = order;
    const connection = userRequest.signature?.nonce ?? Buffer.alloc(0);
    const asked = await askAgain?.({ leaf, node, port, resumes: { connection, attempt } });
    if (asked === undefined)
      return { kind: 'over', reason: 'tunnel-lost', detail: 'only its user could go on with it' };
    if ('kind' in asked) {
      const { cause, detail } = asked;
      return cause === 'token' ? { kind: 'over', reason: 'denied', detail } : { kind: 'no-way', detail };
    }
    const resume = { connection, agent, attempt, receivedBytes: BigInt(receivedBytes) };
    const answer = await dials.dial({ ...order, userRequest: asked, resume, timeoutMs: RESUME_MS }).answer;
    if (answer.outcome !== 'connected') return notResumed(answer.outcome, answer.detail);
    dials.moved(this, answer.connection);
    return { kind: 'connected', lane: this.lane, receivedBytes: Number(answer.connection.dial.receivedBytes ?? 0n) };
  }
}
