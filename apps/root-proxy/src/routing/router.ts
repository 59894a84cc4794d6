import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { AuditLog } from '@xylem/trust/audit';
import type { ProxyRunner } from '@xylem/control';
import { outcomeFromWire, Pacer, READS, STARTS, Connection, notResumed, UsersEnd } from '@xylem/connection';
import type { ConnectionEnd, DialOutcome, Lane, OpenGate, ResetReason, Resume, Resumed, Side } from '@xylem/connection';
import { plainText, isName, assert } from '@xylem/base';
import { ATTRIBUTE } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import type { carry } from '@xylem/wire';
import { now } from '../clock.ts';
import type { Journal } from '../telemetry/recorder.ts';
import type { Peers } from '../peers/peers.ts';
import type { PolicyGate } from '../auth/authorizer.ts';
import type { Sessions } from '../auth/token-sessions.ts';
import type { AgentLanes } from '../tunnels/lane-pool.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { nextWay, none } from './select-route.ts';
import type { DialWay, LaneWay, Tried } from './select-route.ts';
import { userKeyOf } from './quotas.ts';
import type { DialQuotas, QuotaAdmission } from './quotas.ts';
import { endSpan, startSpan } from './span.ts';
import type { DialOrder, LiveConnection } from './types.ts';
import type { RouteSummary, TunnelEnd } from '../telemetry/events.ts';

/** Root proxies and an agent: longer ways do not exist. */
const MAX_VIA = 4;
/** A peer that is a member but not connected yet is waited for this long before the next one is asked. */
const PEER_CONNECT_MS = 1_000;
/** Time for the next station's own `timed-out` to arrive, so that a silent node does not look like a lost way. */
const ANSWER_MARGIN_MS = 1_000;
/** The longest that a requester may ask for: a pending dial holds memory at three places. */
const MAX_TIMEOUT_MS = 60_000;
/** Leaf clusters that are remembered, so that `leaf-offline` differs from `no-such-leaf`. */
const MAX_KNOWN_LEAVES = 10_000;
/** Answers of other root proxies that promise that the node was not dialled: the next one may be asked. */
const NOT_DIALLED: ReadonlySet<Result['outcome']> = new Set(['leaf-offline', 'no-such-leaf', 'no-such-node']);

/** Grace period in which the last bytes of a gracefully closed tunnel can still reach users. */
const TUNNEL_FLUSH_MS = 1_000;

/** For one try to go on with a connection over another way. */
const RESUME_MS = 3_000;

interface Cut {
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

/** A dial in progress. */
export interface Dial {
  /** Never rejects, and stays pending for ever after `abandon`. */
  readonly answer: Promise<DialAnswer>;
  /** The requester went away. Without effect once the answer is there. */
  abandon(): void;
}

export type DialAnswer =
  | { readonly outcome: 'connected'; readonly via: readonly string[]; readonly connection: OpenConnection }
  | { readonly outcome: Exclude<DialOutcome, 'connected'>; readonly detail: string; readonly via: readonly string[] };

/** The outcome of a dial. `cancelled`: its asker has gone. */
interface Result {
  readonly outcome: DialOutcome | 'cancelled';
  readonly detail: string;
}

const CANCELLED: Result = { outcome: 'cancelled', detail: '' };

/** A dial without an answer. */
interface Dialling {
  readonly id: string;
  readonly order: DialOrder;
  readonly startedAt: number;
  readonly span: SpanHandle;
  /** Gives the place in the quotas back. */
  readonly leave: () => void;
  /** Ends it before an agent or a peer has answered. */
  readonly end: (result: Result) => void;
  /** By the monotonic clock; 0 until its turn has come. */
  deadline: number;
  isOver: boolean;
  /** As asked for, until the tunnel that was chosen says which port it is. */
  port: number;
  /** The way that is tried now. */
  way: DialWay;
  /** On which an agent or another root proxy was asked, and has not answered yet or has connected. */
  lane: Lane | undefined;
  /** What the other root proxy said about the rest of the way. */
  peerVia: readonly string[];
  /** What the agent said that it has of a connection that goes on. */
  receivedBytes: bigint | undefined;
}

/** The stations of a dial: the policy, then a tunnel of this root proxy or a lane to another one. */
export interface DialParts {
  readonly gate: PolicyGate;
  readonly sessions: Sessions;
  /** By leaf cluster. TunnelPlane keeps them. */
  readonly tunnels: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  /** Knows the claims, here and at other root proxies. */
  readonly runner: ProxyRunner;
  readonly peers: Peers;
  readonly agentLanes: AgentLanes;
}

export interface DialBounds {
  /** For a requester that names no time. */
  readonly defaultTimeoutMs: number;
  readonly quotas: DialQuotas;
  /** Open connections and dials under way. */
  readonly maxOpen: number;
  /** No dial is taken while this log cannot be written. */
  readonly requiredAudit: AuditLog | undefined;
}

/** The one way in which a connection is asked for at this root proxy, wherever it came from. */
export class Dials {
  readonly #self: string;
  readonly #parts: DialParts;
  readonly #tracing: Tracing;
  readonly #bounds: DialBounds;
  readonly #journal: Journal;
  /** Gives the connections of each leaf cluster their turns. */
  readonly #reads = new Pacer(READS);
  readonly #starts = new Pacer(STARTS);
  readonly #dialling = new Map<string, Dialling>();
  /** Leaf clusters that were there once, in the order of last mention. */
  readonly #known = new Set<string>();
  readonly #open = new Map<string, OpenConnection>();
  /** Of connections that have ended. */
  readonly #ended = { upBytes: 0, downBytes: 0 };
  #whenIdle: (() => void)[] = [];
  /** Set when every connection was given up: those that open later are, too. */
  #aborted: Cut | undefined;

  constructor(self: string, limits: DialBounds, parts: DialParts, tracing: Tracing, journal: Journal) {
    this.#self = self;
    this.#bounds = limits;
    this.#tracing = tracing;
    this.#parts = parts;
    this.#journal = journal;
  }

  /** Dials of these are answered `leaf-offline` while they are away. */
  leavesKnown(leaves: Iterable<string>): void {
    for (const leaf of leaves) {
      this.#known.delete(leaf);
      this.#known.add(leaf);
    }
    for (const oldest of this.#known) {
      if (this.#known.size <= MAX_KNOWN_LEAVES) return;
      this.#known.delete(oldest);
    }
  }

  /** Ends the dials that wait for an answer over this tunnel. */
  tunnelClosed(tunnel: Tunnel, { cause, graceful, detail: closeDetail }: TunnelEnd): void {
    const detail = `the tunnel to leaf cluster ${tunnel.hello.leaf} was lost before the outcome was known`;
    for (const { way, end } of this.#dialling.values()) {
      if (way.kind === 'tunnel' && way.tunnel === tunnel) end({ outcome: 'tunnel-lost', detail });
    }
    // An agent closes every connection before its own GOODBYE, but the last bytes may still be in flight to users.
    const failLanes = (): void => this.#failLanes(tunnel, 'tunnel-lost', 'the tunnel to the leaf agent was lost');
    if (cause === 'cut') this.#failLanes(tunnel, 'denied', closeDetail);
    else if (!graceful) failLanes();
    else if (cause !== 'goodbye') setTimeout(failLanes, TUNNEL_FLUSH_MS).unref();
  }

  /**
   * Gives up all lanes of this tunnel, without waiting for them to close. `tunnel-lost`: their connections look for another way. `denied`: the
   * agent is trusted no more.
   */
  #failLanes(tunnel: Tunnel, reason: 'tunnel-lost' | 'denied', detail: string): void {
    for (const { way, lane } of [...this.#open.values()]) {
      if (way.kind === 'tunnel' && way.tunnel === tunnel) lane.fail(reason, detail);
    }
  }

  status(): { readonly openConnections: number; readonly knownLeaves: number } {
    return { openConnections: this.#open.size, knownLeaves: this.#known.size };
  }

  /** Payload bytes of all connections, open and ended. */
  carriedTotals(): { readonly upBytes: number; readonly downBytes: number } {
    let { upBytes, downBytes } = this.#ended;
    for (const open of this.live()) {
      upBytes += open.upBytes;
      downBytes += open.downBytes;
    }
    return { upBytes, downBytes };
  }

  get aborted(): Cut | undefined {
    return this.#aborted;
  }

  get openConnections(): number {
    return this.#open.size;
  }

  get pendingDials(): number {
    return this.#dialling.size;
  }

  /** Total time that reads were paused, by cause. */
  heldBackMs(): Readonly<Record<'user' | 'leaf' | 'turn', number>> {
    return { ...this.#bounds.quotas.bytes.heldBackMs(), turn: this.#reads.heldBackMs };
  }

  /** Paces the reads of one connection: fair turns of the event loop, and the byte-rate limits. */
  gateFor(order: DialOrder): OpenGate {
    return this.#bounds.quotas.bytes.limit(userKeyOf(order), order.leaf, (go) => this.#reads.gate(order.leaf, go));
  }

  /** The newest first. */
  live(): readonly LiveConnection[] {
    return [...this.#open.values()].map((open) => open.shown()).toReversed();
  }

  /** Resets one open connection at both ends. */
  end(id: string, detail: string): void {
    this.#open.get(id)?.cut('cancelled', detail);
  }

  /** Asks for a connection. The answer comes within its time, unless the dial is abandoned or this root proxy stops. */
  dial(order: DialOrder): Dial {
    let current = this.#dialOnce(order);
    const { leaf, node, port, askAgain, resume } = order;
    if (askAgain === undefined || resume !== undefined) return current;
    let isAbandoned = false;
    const answer = async (): Promise<DialAnswer> => {
      const first = await current.answer;
      if (first.outcome !== 'tunnel-lost') return first;
      // Nothing was carried yet, and the user's end is here: one more way may be tried.
      const userRequest = await askAgain({ leaf, node, port });
      if ('kind' in userRequest || isAbandoned) return first;
      current = this.#dialOnce({ ...order, userRequest: { ...order.userRequest, ...userRequest } });
      return current.answer;
    };
    const abandon = (): void => {
      isAbandoned = true;
      current.abandon();
    };
    return { answer: answer(), abandon };
  }

  #dialOnce(asked: DialOrder): Dial {
    const span = startSpan(this.#tracing, asked);
    const order = { ...asked, traceparent: span.traceparent };
    const connection = randomUUID();
    const admission = this.#admit(order);
    if (admission.kind === 'refused') return this.#turnAway(order, connection, 'overloaded', admission.detail, span);
    // Before anything is looked up: a user without the right must not learn whether the node exists.
    const denial = this.#parts.gate.denial(order);
    if (denial !== undefined) {
      admission.leave();
      return this.#turnAway(order, connection, 'denied', denial, span);
    }
    const ended = Promise.withResolvers<Result>();
    const dialling: Dialling = {
      id: connection,
      order,
      startedAt: now(),
      span,
      leave: admission.leave,
      end: (result) => {
        dialling.isOver = true;
        ended.resolve(result);
      },
      deadline: 0,
      isOver: false,
      port: order.port,
      way: { kind: 'none' },
      lane: undefined,
      peerVia: [],
      receivedBytes: undefined,
    };
    this.#dialling.set(connection, dialling);
    const answer = new Promise<DialAnswer>((resolve) => {
      void Promise.race([ended.promise, this.#find(dialling, admission.waitMs)]).then((result) =>
        this.#finish(dialling, result, resolve),
      );
    });
    return { answer, abandon: () => dialling.end(CANCELLED) };
  }

  /** Waits for its turn, then tries ways until the deadline. */
  async #find(dialling: Dialling, waitMs: number): Promise<Result> {
    const { order, end } = dialling;
    const { leaf, node } = order;
    if (waitMs > 0) await delay(waitMs, undefined, { ref: false });
    await new Promise<void>((go) => this.#starts.begin(leaf, go));
    if (dialling.isOver) return CANCELLED;
    const timeoutMs = Math.min(order.timeoutMs || this.#bounds.defaultTimeoutMs, MAX_TIMEOUT_MS);
    dialling.deadline = now() + timeoutMs;
    const late = (): void => {
      // The user chooses the time, and a short one says nothing about the agent.
      const hadTime = timeoutMs >= this.#bounds.defaultTimeoutMs / 2;
      if (hadTime && dialling.way.kind === 'tunnel') dialling.way.tunnel.asked(false);
      end({ outcome: 'timed-out', detail: `node ${node}.${leaf} gave no answer in time` });
    };
    const timer = setTimeout(late, timeoutMs);
    const result = await this.#try(dialling);
    clearTimeout(timer);
    return result;
  }

  /** Tries one way after the other. The first agent that is asked is the last. */
  async #try(dialling: Dialling): Promise<Result> {
    const { order } = dialling;
    const { leaf, node, port, user } = order;
    const tried: Tried = { peers: new Set(), unlisted: undefined };
    while (!dialling.isOver) {
      const tunnels = [...(this.#parts.tunnels.get(leaf) ?? [])];
      const holders = () => this.#parts.runner.link.view()?.holdersOf(leaf, this.#self) ?? [];
      const way = nextWay(order, { tunnels, holders, isKnown: this.#known.has(leaf) }, tried);
      dialling.way = way;
      if (way.kind === 'none') return way;
      if (way.kind === 'tunnel') return this.#askAgent(dialling, way.tunnel, way.port);
      tried.peers.add(way.proxy);
      const open = { target: { leaf, node, port }, hops: order.hops + 1, user };
      const answer = await this.#ask(dialling, way, open);
      if (answer !== undefined && !NOT_DIALLED.has(answer.outcome)) return answer;
      if (answer?.outcome === 'no-such-node') tried.unlisted = none('no-such-node', answer.detail);
    }
    return CANCELLED;
  }

  async #askAgent(dialling: Dialling, tunnel: Tunnel, port: number): Promise<Result> {
    const { leaf, node } = dialling.order;
    dialling.port = port;
    tunnel.use(1);
    // A dial that named no port has one now, and the policy has not judged that yet.
    const denial = port === dialling.order.port ? undefined : this.#parts.gate.denial({ ...dialling.order, port });
    if (denial !== undefined) return { outcome: 'denied', detail: denial };
    const fence = this.#parts.runner.markOf(tunnel.id);
    const claim = { tunnelId: tunnel.ownName, connection: dialling.id, ...fence };
    const open = { target: { leaf, node, port }, hops: 0, user: '', claim };
    const answer = await this.#ask(dialling, { kind: 'tunnel', tunnel }, open);
    return answer ?? { outcome: 'tunnel-lost', detail: `leaf agent ${tunnel.hello.agent} opened no lane in time` };
  }

  #turnAway(order: DialOrder, id: string, outcome: 'overloaded' | 'denied', detail: string, span: SpanHandle): Dial {
    endSpan(span, outcome, detail);
    this.#journal.dialAnswered(order, id, outcome, detail, { kind: 'none' }, 0);
    const answer = Promise.resolve({ outcome, detail, via: [this.#self] });
    return { answer, abandon: () => undefined };
  }

  /** Resolves when no connection is open and no dial waits. */
  idle(): Promise<void> {
    const idle = new Promise<void>((resolve) => this.#whenIdle.push(resolve));
    this.#settled();
    return idle;
  }

  /** Resets the connections of users whose end is here, and sends the others elsewhere; those that are about to open, too. */
  abortAll(reason: 'drain-deadline' | 'shutdown', detail: string): void {
    this.#aborted = { reason, detail };
    for (const open of [...this.#open.values()]) open.sendAway(reason, detail);
  }

  /** Resets every open connection that the policy does not allow any more, and denies such dials. Returns how many there were. */
  cutDenied(): number {
    let total = 0;
    for (const entry of [...this.#open.values()]) {
      const denial = this.#parts.gate.denial({ ...entry.dial.order, port: entry.dial.port });
      if (denial === undefined) continue;
      entry.cut('denied', denial);
      total += 1;
    }
    for (const { order, port, end } of this.#dialling.values()) {
      const detail = this.#parts.gate.denial({ ...order, port });
      if (detail === undefined) continue;
      end({ outcome: 'denied', detail });
      total += 1;
    }
    return total;
  }

  /** Resets every open connection of a user or of one login, and denies those that wait. Returns how many there were. */
  cutAll(of: 'user' | 'login', name: string, detail: string): number {
    const open = [...this.#open.values()].filter(({ dial }) => dial.order[of] === name);
    for (const entry of open) entry.cut('denied', detail);
    const waiting = [...this.#dialling.values()].filter(({ order }) => order[of] === name);
    for (const { end } of waiting) end({ outcome: 'denied', detail });
    return open.length + waiting.length;
  }

  /** A connection goes on over the way that `next` was dialled on. */
  moved(open: OpenConnection, next: OpenConnection): void {
    this.#open.delete(next.dial.id);
    next.dial.leave();
    // The user may have gone meanwhile.
    release(this.#open.has(open.dial.id) ? open.way : next.way);
    [open.way, open.lane] = [next.way, next.lane];
  }

  /** The one end of every connection. */
  closed(open: OpenConnection, end: ConnectionEnd): void {
    const { id, order, leave } = open.dial;
    const { upBytes, downBytes, ageMs } = open.shown();
    leave();
    this.#giveBackLane(open.way, open.lane);
    release(open.way);
    this.#open.delete(id);
    this.#ended.upBytes += upBytes;
    this.#ended.downBytes += downBytes;
    this.#journal.connectionClosed(order, id, end, ageMs);
    this.#settled();
  }

  stop(): void {
    this.#aborted ??= { reason: 'shutdown', detail: 'the root proxy has stopped' };
    for (const { end } of this.#dialling.values()) end(CANCELLED);
  }

  #admit(order: DialOrder): QuotaAdmission {
    const { maxOpen, quotas, requiredAudit } = this.#bounds;
    if (requiredAudit?.healthy === false)
      return { kind: 'refused', detail: `root proxy ${this.#self} cannot write its audit file; try another one` };
    const { problem } = this.#parts.gate;
    if (problem !== undefined) return { kind: 'refused', detail: problem };
    if (this.#open.size + this.#dialling.size < maxOpen) return quotas.enter(order, now());
    const detail = `root proxy ${this.#self} carries ${maxOpen} connections, try again later or another root proxy`;
    return { kind: 'refused', detail };
  }

  #settled(): void {
    if (this.#open.size > 0 || this.#dialling.size > 0) return;
    for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  /** Asks the agent or the other root proxy on a lane. undefined: it was not reached. */
  async #ask(
    dialling: Dialling,
    way: LaneWay,
    open: Pick<carry.Open, 'target' | 'hops' | 'user' | 'claim'>,
  ): Promise<Result | undefined> {
    const { order, deadline } = dialling;
    const giveUpAt = deadline - marginOf(deadline - now());
    const lane = await this.#takeLane(way, Math.max(1, giveUpAt - now()));
    if (lane === undefined) return undefined;
    // The dial was given up while the lane was being opened.
    if (dialling.isOver) {
      this.#giveBackLane(way, lane);
      return undefined;
    }
    dialling.lane = lane;
    const timeoutMs = Math.max(1, Math.floor(giveUpAt - now()));
    const { user, leaf, node, port, isRecorded: recorded, resume, traceparent } = order;
    const dial = { user, leaf, node, port, resumes: resume };
    const userRequest = this.#parts.sessions.requestFor(order.userRequest, dial, way.kind);
    lane.send({ $case: 'open', value: { ...open, userRequest, recorded, resume, timeoutMs, traceparent } });
    const answer = await lane.next(timeoutMs + ANSWER_MARGIN_MS);
    if (dialling.isOver) return undefined;
    const told = answer?.$case === 'outcome' ? answer.value : undefined;
    const outcome = told && outcomeFromWire(told.code);
    if (way.kind === 'tunnel') way.tunnel.asked(told !== undefined);
    if (told === undefined || outcome === undefined) {
      const other = way.kind === 'peer' ? `root proxy ${way.proxy}` : `leaf agent ${way.tunnel.hello.agent}`;
      return { outcome: 'tunnel-lost', detail: `${other} was lost before it answered` };
    }
    dialling.peerVia = told.via.filter(isName).slice(0, MAX_VIA);
    dialling.receivedBytes = told.receivedBytes;
    if (outcome !== 'connected') {
      dialling.lane = undefined;
      this.#giveBackLane(way, lane);
    }
    return { outcome, detail: outcome === 'connected' ? '' : plainText(told.detail) };
  }

  #takeLane(way: LaneWay, withinMs: number): Promise<Lane | undefined> {
    // An agent that opens none lets the dial run out of time, as one that does not answer.
    if (way.kind === 'tunnel') return this.#parts.agentLanes.take(way.tunnel, withinMs + ANSWER_MARGIN_MS);
    return this.#parts.peers.takeLane(way.proxy, Math.min(withinMs, PEER_CONNECT_MS));
  }

  /** The lane may serve the next dial. */
  #giveBackLane(way: LaneWay, lane: Lane): void {
    if (way.kind === 'tunnel') this.#parts.agentLanes.giveBack(way.tunnel, lane);
    else this.#parts.peers.giveBackLane(way.proxy, lane);
  }

  /** The one end of every dial. */
  #finish(dialling: Dialling, { outcome, detail }: Result, answer: (answer: DialAnswer) => void): void {
    const { id, order, port, startedAt, span, way, lane, leave, receivedBytes } = dialling;
    dialling.isOver = true;
    this.#dialling.delete(id);
    const tookMs = now() - startedAt;
    const via = [this.#self, ...restOfWay(dialling)];
    span.setAttribute(ATTRIBUTE.via, via.join());
    endSpan(span, outcome, detail);
    if (outcome === 'connected') {
      assert(lane !== undefined && way.kind !== 'none', `connection ${id} was reported connected without a lane`);
      const agent = via.at(-1) ?? '';
      const connection = new OpenConnection(this, { id, order, port, agent, receivedBytes, leave }, way, lane);
      this.#open.set(id, connection);
      answer({ outcome, via, connection });
      // The user waits for the answer, and for no line of a log.
      setImmediate(() => this.#journal.dialAnswered(order, id, outcome, detail, summarizeRoute(way), tookMs));
      return;
    }
    // The agent or peer has not answered: its lane serves nothing else.
    lane?.close();
    release(way);
    leave();
    if (outcome !== 'cancelled') {
      this.#journal.dialAnswered(order, id, outcome, detail, summarizeRoute(way), tookMs);
      answer({ outcome, detail, via });
    }
    this.#settled();
  }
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

/** The stations behind this root proxy. */
function restOfWay({ way, peerVia }: Dialling): readonly string[] {
  if (way.kind === 'none') return [];
  if (way.kind === 'tunnel') return [way.tunnel.hello.agent];
  return peerVia.length > 0 ? peerVia : [way.proxy];
}

/** A part of the time is kept back from the next on the way, so that its precise answer arrives before our deadline. */
function marginOf(leftMs: number): number {
  return Math.min(500, leftMs / 4);
}

function summarizeRoute(way: DialWay): RouteSummary {
  return way.kind === 'tunnel' ? { kind: 'tunnel', agent: way.tunnel.hello.agent } : way;
}

function release(way: DialWay): void {
  if (way.kind === 'tunnel') way.tunnel.use(-1);
}
