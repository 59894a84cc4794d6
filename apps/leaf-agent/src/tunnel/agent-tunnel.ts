import { Liveness, PingRunner } from '@xylem/discovery';
import type { AgentRunner, FenceMark, LeafCloseReason, PingHost, RootCloseReason } from '@xylem/discovery';
import type { Instant, TunnelId } from '@xylem/base';
import type { ArrivalWatch } from '@xylem/grpc';
import { carry } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { withDeadline } from '@xylem/net';
import { SYSTEM_CLOCK, SYSTEM_RANDOM, onClockJump } from '@xylem/platform';
import { VerificationBackoff } from '../trust/gossip-verification.ts';
import { GossipRepeater, REPEAT_INTERVAL_MS } from '../trust/gossip-repeater.ts';
import type { PolicyMessage } from '../trust/policy-receiver.ts';
import type { AttachedTunnel } from './attach.ts';
import { TunnelDialHandler } from './dial-handler.ts';
import type { DialHandlerDeps } from './dial-handler.ts';
import type { SpareLanePool } from './lanes.ts';

export type ControlMessage = NonNullable<tunnel.AttachResponse['kind']>;
/** Control messages that are passed on to discovery. The tunnel handles liveness and lane requests itself. */
export type DiscoveryMessage = Extract<
  ControlMessage,
  { $case: 'claimGranted' | 'claimRecorded' | 'claimHeld' | 'discoveryRequest' | 'drain' }
>;

export interface TunnelCloseInfo {
  /** Whether either side sent GOODBYE. */
  readonly graceful: boolean;
  /** Human-readable reason, on one line. */
  readonly reason: string;
  /** Reason code in the root proxy's GOODBYE, if it sent one. */
  readonly closeReason?: RootCloseReason | undefined;
}

/** The optional methods concern only the tunnels to the root cluster. */
export interface TunnelOwner {
  readonly runner: Pick<AgentRunner, 'whyStale'>;
  received(tunnel: AgentTunnel, message: DiscoveryMessage): void | Promise<void>;
  gossipRepeated?(tunnel: AgentTunnel, request: tunnel.DiscoveryRequest): Promise<void>;
  /** Called with the signed list of site proxies, and again at intervals for as long as the list holds. */
  siteProxiesListed?(tunnel: AgentTunnel, statement: string): Promise<void>;
  rejected(tunnel: AgentTunnel, detail: string): void;
  renewalDue?(trustGeneration: number): void;
  policyReceived(tunnel: AgentTunnel, message: PolicyMessage): Promise<void>;
  upgradeOrdered?(order: tunnel.UpgradeOrder): Promise<void>;
  readonly requestsLogged?: ((log: tunnel.RequestLog) => void) | undefined;
  pinged?(roundTripMs: number): void;
  silent?(tunnel: AgentTunnel, silentMs: number): void;
  ended(tunnel: AgentTunnel, end: TunnelCloseInfo): void;
}

const { Reason } = carry;

/** How long to wait for dials that were sent on a lane before a control message but arrive after it. */
const LAST_DIALS_MS = 500;
/** Time allowed for GOODBYE and resets to be flushed before the connection is closed. */
const GOODBYE_GRACE_MS = 1_000;
/** How long an agent that is stopping keeps its tunnels open to upload the last segments of its recordings. */
export const LAST_SEGMENTS_MS = 1_000;

const GOODBYE_REASON: Readonly<Record<LeafCloseReason, carry.Reason>> = {
  duplicate: Reason.REASON_REPLACED,
  replaced: Reason.REASON_REPLACED,
  surplus: Reason.REASON_REPLACED,
  drained: Reason.REASON_SHUTDOWN,
  'stale-incarnation': Reason.REASON_STALE_INCARNATION,
  'claim-timeout': Reason.REASON_TIMEOUT,
  leaving: Reason.REASON_SHUTDOWN,
};

/**
 * An established tunnel to one root proxy. It reads the control stream, exchanges PINGs and tracks the tunnel's
 * connections. A graceful close announces the drain, waits for connections to finish and then sends GOODBYE.
 */
export class AgentTunnel implements PingHost {
  readonly id: TunnelId;
  readonly attached: AttachedTunnel;
  readonly pings: PingRunner;
  /** Limits the CPU time spent verifying invalid gossip from this root proxy. */
  readonly gossipBackoff = new VerificationBackoff();
  readonly #agent: TunnelOwner;
  readonly #dials: TunnelDialHandler;
  readonly #gossip = new GossipRepeater((request) => void this.#agent.gossipRepeated?.(this, request));
  readonly #recordingsFinished: DialHandlerDeps['recordingsFinished'];
  readonly #lanes: SpareLanePool;
  readonly #arrivals: ArrivalWatch | undefined;
  /** A PING carries the time. The root proxy uses it to send dials to a spare while this agent's clock is wrong. */
  readonly #stopWatchingClock = onClockJump(() => this.sendPing('ping', 0n));
  /** Set while the control stream is congested. It holds the latest offer, which is sent when the congestion ends. */
  #congestion: { offer?: tunnel.Offer } | undefined;
  #goodbye: TunnelCloseInfo | undefined;
  #siteListTimer: NodeJS.Timeout | undefined;
  /** Outstanding barrier PING. Its PONG confirms that the root proxy has read all earlier messages. */
  #barrier: { readonly nonce: bigint; readonly passed: () => void } | undefined;
  /** Resolves when the tunnel closes, which cuts short any wait in a drain. */
  readonly #over = Promise.withResolvers<void>();
  /** The last keepalive PING, until it is answered. */
  #ping: { readonly nonce: bigint; readonly sentAt: number } | undefined;
  #requestedIdleMs: number | undefined;
  #claimed = false;
  #closing = false;
  #ended = false;

  constructor(id: TunnelId, attached: AttachedTunnel, dialDeps: DialHandlerDeps, agent: TunnelOwner) {
    this.id = id;
    this.attached = attached;
    this.#dials = new TunnelDialHandler(dialDeps, this);
    this.#lanes = dialDeps.lanes;
    this.#recordingsFinished = dialDeps.recordingsFinished;
    this.#lanes.tunnelOpened(attached.proxy, id, {
      dial: (lane, open) => this.#dials.dial(lane, open),
      reportLaneFailure: (detail) => this.#send({ $case: 'laneFailure', value: { detail } }),
    });
    this.#agent = agent;
    const { pingIntervalMs, deadAfterMs } = attached;
    const liveness = new Liveness({ intervalMs: pingIntervalMs, deadAfterMs }, SYSTEM_RANDOM, SYSTEM_CLOCK.now());
    this.pings = new PingRunner(liveness, SYSTEM_CLOCK, this);
    this.#arrivals = attached.channel.watchArrivals(this.pings);
    void this.#read();
  }

  whyStale(mark: FenceMark): string | undefined {
    return this.#agent.runner.whyStale(this.id, mark);
  }

  report(report: tunnel.PoolReport): void {
    this.#send({ $case: 'poolReport', value: report });
  }

  offer(value: tunnel.Offer): void {
    const { stream } = this.attached;
    if (this.#congestion !== undefined) this.#congestion.offer = value;
    else if (!stream.send({ kind: { $case: 'offer', value } })) void this.#offerWhenDrained();
  }

  async #offerWhenDrained(): Promise<void> {
    this.#congestion = {};
    await this.attached.stream.drained();
    const { offer } = this.#congestion;
    this.#congestion = undefined;
    if (offer !== undefined) this.offer(offer);
  }

  requestPolicy(): void {
    this.#send({ $case: 'policyWanted', value: {} });
  }

  reportUpgrade(status: tunnel.UpgradeStatus): void {
    this.#send({ $case: 'upgradeStatus', value: status });
  }

  /**
   * Asks the root proxy to ping the idle tunnel at this interval. The agent sends its own PING only after the root
   * proxy's timeout would have expired, because an outbound PING can pass a NAT that no longer lets dials in.
   */
  requestIdleInterval(intervalMs: number): void {
    const { maxIdleMs = 0, pingIntervalMs, deadAfterMs } = this.attached;
    const idleMs = Math.min(intervalMs, maxIdleMs);
    if (idleMs === this.#requestedIdleMs) return;
    this.#requestedIdleMs = idleMs;
    this.#send({ $case: 'ping', value: { nonce: 0n, idleMs } });
    this.pings.setIdleInterval(idleMs + deadAfterMs + pingIntervalMs);
  }

  /** Sends GOODBYE and closes the tunnel. Open connections have until `deadline`, if set, to finish. Idempotent. */
  close(reason: LeafCloseReason, deadline: Instant | undefined): void {
    if (this.#closing || this.#ended) return;
    this.#closing = true;
    if (deadline === undefined) return this.#leave(reason);
    void this.#drain(reason, deadline);
  }

  async #drain(reason: LeafCloseReason, deadline: Instant): Promise<void> {
    const leftMs = Math.max(0, Math.round(deadline - performance.now()));
    this.#send({ $case: 'drain', value: { deadlineMs: leftMs } });
    this.#dials.retireSealedLanes();
    const late = Promise.withResolvers<void>();
    const timer = setTimeout(late.resolve, leftMs);
    await Promise.race([this.#proxyCaughtUp(), late.promise, this.#over.promise]);
    // The PONG arrives on the control stream, but dials sent before the drain may still be in flight on lanes.
    await Promise.race([this.#lanes.opened(this.attached.proxy), late.promise, this.#over.promise]);
    await Promise.race([delay(LAST_DIALS_MS), late.promise, this.#over.promise]);
    await Promise.race([this.#dials.drained(), late.promise, this.#over.promise]);
    clearTimeout(timer);
    if (reason === 'leaving' && !this.#ended) {
      // Keep the tunnel open briefly, so that the recordings of the aborted sessions can be uploaded.
      this.#dials.abortAll('shutdown', `the agent closed the tunnel: ${reason}`);
      await Promise.race([withDeadline(this.#recordingsFinished(), LAST_SEGMENTS_MS), this.#over.promise]);
    }
    if (this.#ended) return;
    this.#leave(reason);
  }

  /** Resolves after a PING round trip, when each side has read everything that the other sent before it. */
  #proxyCaughtUp(): Promise<void> {
    return new Promise((passed) => {
      const nonce = randomBytes(8).readBigUInt64BE();
      this.#barrier = { nonce, passed };
      this.#send({ $case: 'ping', value: { nonce } });
    });
  }

  #leave(reason: LeafCloseReason): void {
    const isLeaving = reason === 'leaving';
    this.#dials.abortAll(isLeaving ? 'shutdown' : 'tunnel-lost', `the agent closed the tunnel: ${reason}`);
    this.#goodbye = { graceful: true, reason };
    this.#send({ $case: 'goodbye', value: { reason: GOODBYE_REASON[reason], detail: reason } });
    this.attached.stream.end();
    setTimeout(() => this.#end({ graceful: true, reason }), GOODBYE_GRACE_MS).unref();
  }

  /**
   * Closes the tunnel at once, so that its claim is free for the agent's next process. The tunnel's connections stay
   * resumable.
   */
  closeForHandover(): void {
    if (this.#ended) return;
    const reason = 'the agent is restarting';
    this.#dials.abandon(reason);
    this.#goodbye ??= { graceful: true, reason };
    this.#send({ $case: 'goodbye', value: { reason: Reason.REASON_SHUTDOWN, detail: reason } });
    this.attached.stream.end();
  }

  /** Closes the tunnel without draining, because the root proxy's certificate was revoked. */
  closeRevoked(detail: string): void {
    if (this.#ended) return;
    this.#dials.abortAll('tunnel-lost', `the root proxy is untrusted: ${detail}`);
    const end = (this.#goodbye ??= { graceful: true, reason: `revoked: ${detail}` });
    this.#send({ $case: 'goodbye', value: { reason: Reason.REASON_DENIED, detail: 'your certificate was revoked' } });
    this.attached.stream.end();
    setTimeout(() => this.#end(end), GOODBYE_GRACE_MS).unref();
  }

  async #read(): Promise<void> {
    const { messages, stream } = this.attached;
    for (let next = await messages.next(); next.done !== true; next = await messages.next()) {
      if (this.#ended) return;
      this.#arrivals?.messageReceived();
      await this.#receive(next.value);
    }
    const end = await stream.closed;
    this.#end(
      this.#goodbye ?? {
        graceful: false,
        reason:
          end.kind === 'ended' ? 'the root proxy closed the tunnel without sending a GOODBYE message' : end.detail,
      },
    );
  }

  /** Handles one control message. The caller awaits the result before reading on, which keeps gossip in order. */
  #receive({ kind }: tunnel.AttachResponse): void | Promise<void> {
    if (kind?.$case === 'pong' && kind.value.nonce === this.#barrier?.nonce) return this.#barrier.passed();
    if (kind?.$case === 'pong') this.#measure(kind.value.nonce);
    if (kind?.$case === 'ping' || kind?.$case === 'pong') return this.pings.received(kind.$case, kind.value.nonce);
    this.pings.receivedOther();
    // Ignore message types that were added in a later protocol version.
    if (kind === undefined) return;
    switch (kind.$case) {
      case 'laneWanted':
        return this.#lanes.wanted(this.attached.proxy, kind.value.sealed, kind.value.nextRegionMs);
      case 'goodbye':
      case 'refused':
        this.#goodbye ??= readGoodbye(kind.value, this.#claimed);
        return this.attached.stream.end();
      case 'welcome':
        return this.#agent.rejected(this, 'unexpected second welcome message');
      case 'renewalDue':
        return this.#agent.renewalDue?.(Number(kind.value.trustGeneration));
      case 'upgradeOrder':
        return this.#agent.upgradeOrdered?.(kind.value);
      case 'requestLog':
        return this.#agent.requestsLogged?.(kind.value);
      case 'discoveryRequest':
        this.#gossip.keep(kind.value);
        return this.#agent.received(this, kind);
      case 'gossipRenewed':
        return this.#agent.received(this, { $case: 'discoveryRequest', value: this.#gossip.renew(kind.value) });
      case 'siteProxies':
        return this.#siteProxiesListed(kind.value.statement);
      case 'leafPolicy':
      case 'revocations':
        return this.#agent.policyReceived(this, kind);
      default:
        this.#claimed ||= kind.$case === 'claimGranted';
        return this.#agent.received(this, kind);
    }
  }

  #siteProxiesListed(statement: string): void | Promise<void> {
    clearInterval(this.#siteListTimer);
    if (statement === '') return;
    const apply = (): void | Promise<void> => this.#agent.siteProxiesListed?.(this, statement);
    this.#siteListTimer = setInterval(() => void apply(), REPEAT_INTERVAL_MS).unref();
    return apply();
  }

  #measure(nonce: bigint): void {
    if (this.#ping?.nonce !== nonce) return;
    this.#agent.pinged?.(performance.now() - this.#ping.sentAt);
    this.#ping = undefined;
  }

  sendPing($case: 'ping' | 'pong', nonce: bigint): void {
    if ($case === 'ping') this.#ping = { nonce, sentAt: performance.now() };
    this.#send({ $case, value: { nonce, clockMs: BigInt(Date.now()) } });
  }

  fellSilent(silentMs: number): void {
    this.#agent.silent?.(this, silentMs);
    this.#end({ graceful: false, reason: `the root proxy has not responded for ${Math.round(silentMs)} ms` });
  }

  #send(kind: NonNullable<tunnel.AttachRequest['kind']>): void {
    this.attached.stream.send({ kind });
  }

  /** Tears the tunnel down and aborts its remaining dials and lanes. Every close path ends here. */
  #end(end: TunnelCloseInfo): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#over.resolve();
    this.#gossip.stop();
    clearInterval(this.#siteListTimer);
    this.pings.stop();
    this.#arrivals?.stop();
    this.#stopWatchingClock();
    this.#dials.abortAll('tunnel-lost', 'the tunnel to the root proxy was lost');
    this.#lanes.tunnelClosed(this.attached.proxy, this.id);
    this.attached.channel.close();
    this.#agent.ended(this, end);
  }
}

const CLOSE_OF_REASON: ReadonlyMap<carry.Reason, RootCloseReason> = new Map([
  [Reason.REASON_DUPLICATE_ID, 'duplicate-id'],
  [Reason.REASON_REPLACED, 'replaced'],
  [Reason.REASON_DRAIN_DEADLINE, 'drain-deadline'],
  [Reason.REASON_SHUTDOWN, 'draining'],
  [Reason.REASON_CLAIM_HELD, 'standby-unwanted'],
  [Reason.REASON_OVERLOADED, 'overloaded'],
]);

function readGoodbye(
  { reason, detail }: Pick<tunnel.Goodbye, 'reason' | 'detail'>,
  hadClaim: boolean,
): TunnelCloseInfo {
  const closeReason = hadClaim && reason === Reason.REASON_CLAIM_HELD ? 'claim-lost' : CLOSE_OF_REASON.get(reason);
  const word = closeReason ?? 'goodbye';
  return { graceful: true, closeReason, reason: detail === '' ? word : `${word}: ${detail}` };
}
