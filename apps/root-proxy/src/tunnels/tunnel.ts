import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { toPrintableAscii, isName } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { Liveness, MAX_IDLE_MS, PingRunner, splitStatement } from '@xylem/discovery';
import type { LivenessConfig, PingHost, ProxyRecord, MembershipSnapshot } from '@xylem/discovery';
import { ArrivalWatch } from '@xylem/grpc';
import type { MessageStream } from '@xylem/grpc';
import { isMemoryLow } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { stopKeepalives, WebSocketStream } from '@xylem/net';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { tunnel as wire } from '@xylem/wire';
import type { carry } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import { AgentClock } from './agent-clock.ts';
import { parseOfferedNodes, sanitizeUpgradeStatus } from './hello.ts';
import { IdleTraffic } from './idle-traffic.ts';
import { parseOfferedNetworks } from './offered-networks.ts';
import { WithdrawnNodes } from './withdrawn-nodes.ts';
import type { AcceptedHello } from './hello.ts';
import type { TunnelSummary, TunnelEnd } from '../telemetry/events.ts';

export type ControlStream = MessageStream<wire.AttachResponse, wire.AttachRequest>;
export type AgentMessage = NonNullable<wire.AttachRequest['kind']>;

export interface TunnelConnection {
  readonly socket: Socket;
  /** The root proxy that relays the tunnel. Undefined for a direct tunnel. */
  readonly via: ProxyId | undefined;
  /** The local port of a direct tunnel. */
  readonly port?: number | undefined;
}

/** The callbacks through which a tunnel reports to the server that owns it. */
export interface TunnelObserver {
  /** Counts an unsolicited message and returns how long to wait before reading the next one. */
  restMs(tunnel: Tunnel): number;
  pinged(roundTripMs: number): void;
  /** The agent answered a liveness challenge. */
  alive(tunnel: Tunnel): void;
  /** The agent changed its nodes or networks. */
  offered(tunnel: Tunnel): void;
  /** A dial is about to be sent, or the agent has asked for its policy. */
  policyNeeded(tunnel: Tunnel, isRequested: boolean): void;
  /** The agent announced that it is draining. */
  leaving(tunnel: Tunnel): void;
  /** The agent sent an invalid message. The tunnel stays open. */
  rejected(tunnel: Tunnel, detail: string): void;
  /** The tunnel closed. No other callback follows. */
  ended(tunnel: Tunnel, end: TunnelEnd): void;
}

/**
 * How long other routes are preferred after an agent ignored a dial, so that later dials do not wait for the same
 * agent.
 */
const MUTE_MS = 60_000;
const CLOCK_READING_MS = 15_000;
const STALL = { intervalMs: 750, deadlineMs: 1_400, roundTrips: 3 } as const;
/** Time allowed for GOODBYE to be sent before the socket is closed. */
const GOODBYE_GRACE_MS = 1_000;
/** A latency measurement replaces the next keepalive if that keepalive is due within this time. */
const KEEPALIVE_LEAD_MS = 2_000;

interface TunnelOptions {
  readonly stream: ControlStream;
  readonly hello: AcceptedHello;
  readonly connection: TunnelConnection;
  readonly liveness: LivenessConfig;
  readonly observer: TunnelObserver;
}

/** An attached tunnel. It reads the control stream and exchanges PINGs with the agent. */
export class Tunnel implements PingHost {
  readonly withdrawn = new WithdrawnNodes();
  #hello: AcceptedHello;
  readonly connection: TunnelConnection;
  readonly openedAt = now();
  readonly clock: AgentClock;
  readonly idleTraffic: IdleTraffic;
  readonly #stream: ControlStream;
  readonly #observer: TunnelObserver;
  readonly #liveness: Liveness;
  readonly #pings: PingRunner;
  readonly #arrivals: ArrivalWatch;
  #ping = { nonce: 0n, sentAt: 0 };
  /** Several PINGs can be outstanding, because every open web terminal sends its own. */
  #unansweredPings = 0;
  #roundTripMs: number | undefined;
  #pool: wire.PoolReport | undefined;
  #uses = 0;
  /** Whether the agent was granted the claim for its leaf cluster. */
  hasClaim = false;
  /** A draining tunnel is used only if there is no better route to the leaf cluster. */
  isDraining = false;
  /** Whether the agent's latest answer to a dial said that it is far from its limits. Older agents never say so. */
  hasRoom = true;
  /** Whether messages are queuing up, because the agent's link is slow. */
  isBacklogged = false;
  /** Until this time, the status reports that another running agent has the same name as this tunnel's agent. */
  contestedUntil = 0;
  /** Why the agent could not open a lane, unless it has opened one since. */
  laneFailure: { readonly detail: string; readonly at: number } | undefined;
  #unresponsiveUntil = 0;
  /** Start of the current wait for a PONG: when the first unanswered PING was sent, or when the latest PONG arrived. */
  #awaitedSince = 0;
  #isStalled = false;
  #ended = false;

  constructor({ stream, hello, connection, liveness, observer }: TunnelOptions) {
    this.#stream = stream;
    this.#hello = hello;
    this.connection = connection;
    this.clock = new AgentClock(hello.clockAheadMs);
    this.#observer = observer;
    this.idleTraffic = new IdleTraffic(WebSocketStream.beneath(connection.socket) !== undefined, now());
    this.#liveness = new Liveness(liveness, SYSTEM_RANDOM, now());
    this.#pings = new PingRunner(this.#liveness, SYSTEM_CLOCK, this);
    this.#arrivals = new ArrivalWatch(connection.socket, this.#pings);
    stopKeepalives(connection.socket);
  }

  /** The agent's hello, with its latest node list. */
  get hello(): AcceptedHello {
    return this.#hello;
  }

  get id(): AcceptedHello['tunnel'] {
    return this.hello.tunnel;
  }

  get summary(): TunnelSummary {
    const { leaf, agent, software, traceparent } = this.hello;
    const { id, openedAt, peer, connection } = this;
    return { id, leaf, agent, software, traceparent, source: peer.address, via: connection.via, openedAt };
  }

  /** The ID that the agent assigned to this tunnel. */
  get ownName(): string {
    return this.id.slice(this.id.lastIndexOf('/') + 1);
  }

  /** The remote address of the TLS connection. */
  get peer(): StreamPeer {
    return this.#stream.peer;
  }

  /** The latest round-trip time to the agent in milliseconds, or undefined before the first measurement. */
  get roundTripMs(): number | undefined {
    return this.#roundTripMs;
  }

  /** The interval between PINGs while the tunnel is idle. */
  get keepaliveMs(): number {
    return this.#liveness.idleIntervalMs;
  }

  /** The agent's latest report on its tunnel pool. */
  get pool(): wire.PoolReport | undefined {
    return this.#pool;
  }

  send(kind: NonNullable<wire.AttachResponse['kind']>): void {
    this.idleTraffic.countMessage();
    if (this.#ended || this.#stream.send({ kind }) || this.isBacklogged) return;
    this.isBacklogged = true;
    void this.#stream.drained().then(() => (this.isBacklogged = false));
  }

  /** Number of open connections and pending dials that use this tunnel. */
  get uses(): number {
    return this.#uses;
  }

  /** Adjusts the use count. A tunnel that is in use has a shorter liveness timeout. */
  use(by: 1 | -1): void {
    this.#uses += by;
    if (by === 1) this.#observer.policyNeeded(this, false);
    this.idleTraffic.markUsed();
    this.#pings.setUsed(this.#uses > 0);
  }

  /** Records whether the agent responded to a dial. */
  recordDialResult(isAnswered: boolean): void {
    this.#unresponsiveUntil = isAnswered ? 0 : now() + MUTE_MS;
  }

  /** Whether the agent recently failed to respond to a dial or would refuse one, so that other routes are preferred. */
  get isUnresponsive(): boolean {
    return this.#isStalled || this.clock.isWrong || now() < this.#unresponsiveUntil;
  }

  /** Whether idle connections and spare lanes may be kept for later requests. They cost memory and keepalives. */
  get allowsIdle(): boolean {
    const isUsable = !this.#ended && !this.isDraining && !this.isUnresponsive;
    return isUsable && this.hasRoom && this.#hello.metered !== true && !isMemoryLow();
  }

  /**
   * Sends a PING if one is due. Returns true on the first call that finds a PONG overdue. The tunnel then counts as
   * unresponsive until the agent answers.
   */
  probeForStall(): boolean {
    if (this.#unansweredPings === 0) this.measureRoundTrip(STALL.intervalMs);
    if (this.#isStalled || this.#unansweredPings === 0) return false;
    this.#isStalled = now() - this.#awaitedSince > STALL.deadlineMs + STALL.roundTrips * (this.#roundTripMs ?? 0);
    return this.#isStalled;
  }

  /** Returns when the agent answered a PING that was sent after `since`. Sends such a PING if there is none. */
  findAnswerAfter(since: number): number | undefined {
    if (this.#ping.sentAt < since) this.sendPing('ping', 0n);
    return this.#unansweredPings === 0 ? this.#awaitedSince : undefined;
  }

  /** Sends a liveness probe immediately. */
  challenge(): void {
    this.#pings.challenge();
  }

  /**
   * Sends a PING to measure the round-trip time, unless one was sent within `intervalMs`. Liveness checks are not
   * enough, because they send no PING while PINGs from the agent keep arriving. This PING is not a liveness check and
   * has no deadline.
   */
  measureRoundTrip(intervalMs: number): void {
    if (now() - Math.max(this.#ping.sentAt, this.openedAt) >= intervalMs) this.sendPing('ping', 0n);
  }

  /** Like `measureRoundTrip`, but on an idle tunnel it measures only when a keepalive is due, so it adds no traffic. */
  sampleRoundTrip(intervalMs: number): void {
    const dueInMs = (this.#liveness.nextTimeout() ?? Infinity) - now();
    if (this.#uses > 0 || dueInMs <= KEEPALIVE_LEAD_MS) this.measureRoundTrip(intervalMs);
  }

  /** Sends GOODBYE and closes the tunnel. */
  goodbye(reason: carry.Reason, cause: string, detail: string): void {
    this.send({ $case: 'goodbye', value: { reason, detail } });
    this.#end({ graceful: true, cause, detail });
  }

  /** Reads messages until the tunnel closes. */
  async run(messages: AsyncIterator<wire.AttachRequest>): Promise<void> {
    for (let next = await messages.next(); next.done !== true && !this.#ended; next = await messages.next()) {
      this.#arrivals.messageReceived();
      this.#receive(next.value.kind);
      const isAnswer = next.value.kind?.$case === 'pong' && this.#unansweredPings > 0;
      if (isAnswer) {
        this.#unansweredPings -= 1;
        this.#awaitedSince = now();
        this.#isStalled = false;
      }
      const restMs = isAnswer ? 0 : this.#observer.restMs(this);
      if (restMs > 0) await pause(restMs);
    }
    if (this.#ended) return;
    const end = await this.#stream.closed;
    const detail =
      end.kind === 'ended'
        ? 'the agent closed the tunnel without sending a GOODBYE message'
        : toPrintableAscii(end.detail);
    this.#end({ graceful: false, cause: 'lost', detail });
  }

  #receive(message: wire.AttachRequest['kind']): void {
    if (message?.$case === 'pong' && message.value.nonce === this.#ping.nonce && this.#unansweredPings > 0) {
      this.#roundTripMs = now() - this.#ping.sentAt;
      this.#observer.pinged(this.#roundTripMs);
    }
    this.idleTraffic.countMessage();
    if (message?.$case === 'ping' || message?.$case === 'pong') return this.#receivePing(message.$case, message.value);
    this.#pings.receivedOther();
    switch (message?.$case) {
      case 'poolReport':
        this.#pool = readPool(message.value);
        // Ping the agent to read its clock. Keepalives normally carry the time, but an agent that cannot reach another
        // root proxy sends reports so often that no keepalive is ever due.
        if (!this.#hello.metered) this.measureRoundTrip(CLOCK_READING_MS);
        return;
      case 'offer': {
        const nodes = parseOfferedNodes(message.value.nodes);
        if (typeof nodes === 'string') return this.#observer.rejected(this, nodes);
        const networks = parseOfferedNetworks(message.value.networks);
        if (typeof networks === 'string') return this.#observer.rejected(this, networks);
        const { addresses, root } = message.value;
        this.withdrawn.note(this.#hello.nodes, nodes);
        this.#hello = { ...this.#hello, nodes, networks, addresses, root, isOfferDeferred: false };
        return this.#observer.offered(this);
      }
      case 'upgradeStatus':
        this.#hello = { ...this.#hello, upgrade: sanitizeUpgradeStatus(message.value) };
        return;
      case 'policyWanted':
        return this.#observer.policyNeeded(this, true);
      case 'laneFailure':
        this.laneFailure = { detail: toPrintableAscii(message.value.detail), at: now() };
        return;
      case 'drain':
        return this.#observer.leaving(this);
      case 'goodbye':
        return this.#end({ graceful: true, cause: 'goodbye', detail: toPrintableAscii(message.value.detail) });
      case 'hello':
        return this.#observer.rejected(this, 'duplicate hello message');
      case undefined:
        // Ignore message types from newer versions.
        return;
    }
  }

  #receivePing(type: 'ping' | 'pong', { nonce, clockMs, idleMs }: wire.Ping): void {
    const { bytesRead, bytesWritten } = this.connection.socket;
    if (this.#uses > 0) this.idleTraffic.markUsed();
    this.idleTraffic.endPeriod(bytesRead + bytesWritten, now());
    this.clock.update(clockMs);
    if (idleMs !== undefined && this.#hello.metered) this.#pings.setIdleInterval(Math.min(idleMs, MAX_IDLE_MS));
    // Nonce 0 marks the PONG of a latency measurement. It postpones the next keepalive, but does not answer a liveness
    // challenge.
    if (type === 'pong' && nonce === 0n) this.#pings.receivedOther();
    else this.#pings.received(type, nonce);
  }

  sendPing($case: 'ping' | 'pong', nonce: bigint): void {
    if ($case === 'ping') {
      this.#ping = { nonce, sentAt: now() };
      if (this.#unansweredPings === 0) this.#awaitedSince = now();
      this.#unansweredPings += 1;
    }
    this.send({ $case, value: { nonce } });
  }

  challengeAnswered(): void {
    this.#observer.alive(this);
  }

  fellSilent(silentMs: number): void {
    this.#end({
      graceful: false,
      cause: 'silent',
      detail: `the agent has not responded for ${Math.round(silentMs)} ms`,
    });
    this.connection.socket.destroy();
  }

  #end(end: TunnelEnd): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#pings.stop();
    this.#arrivals.stop();
    this.#stream.end();
    // Release the socket even if the agent never closes its end.
    const close = setTimeout(() => this.connection.socket.destroy(), end.graceful ? GOODBYE_GRACE_MS : 0);
    close.unref();
    this.#observer.ended(this, end);
  }
}

const { ProxyState } = wire;

export function gossipToWire({ revision, proxies, statement = '' }: MembershipSnapshot): wire.DiscoveryRequest {
  return { revision, proxies: proxies.map(proxyToWire), ...splitStatement(statement) };
}

export function proxyToWire(proxy: ProxyRecord): wire.ProxyInfo {
  const state = proxy.state === 'ready' ? ProxyState.PROXY_STATE_READY : ProxyState.PROXY_STATE_DRAINING;
  return { id: proxy.id, incarnation: proxy.incarnation, state };
}

/** Maximum number of root proxies that an agent tracks. Longer pool reports are truncated. */
const MAX_ENTRIES = 1_024;
/** Maximum length of a reason in a pool report. The reasons are shown in the status matrix. */
const MAX_WHY = 128;
const STATES: ReadonlySet<string> = new Set(['seeking', 'claimed', 'backoff', 'standby', 'draining', 'gone']);

/** Validates and truncates an agent's pool report, because it is included in every status response. */
function readPool({ entries, dialsTotal, wastedDials, tunnelLimit }: wire.PoolReport): wire.PoolReport {
  return {
    entries: entries
      .slice(0, MAX_ENTRIES)
      .filter(({ proxy, state }) => isName(proxy) && STATES.has(state))
      .map(({ proxy, state, why, via }) => ({
        proxy,
        state,
        why: toPrintableAscii(why, MAX_WHY),
        via: isName(via) ? via : '',
      })),
    dialsTotal,
    wastedDials,
    ...(tunnelLimit !== undefined && { tunnelLimit }),
  };
}
