import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { ControlLane, TICKET_TTL_MS, isTicket, outcomeToWire, reasonToWire } from '@xylem/connection';
import type { DialOutcome, Lane, ResetReason, SealedControlMessage, StreamPeer } from '@xylem/connection';
import type { Target } from '@xylem/base';
import type { carry } from '@xylem/wire';

/** The parameters of a sealed lane that the agent has granted to a user. */
export interface SealedLaneGrant {
  /** The target, with its port resolved. */
  readonly target: Target;
  readonly claim: carry.Claim;
  /** Trace context of the root proxy's span for the first connection. */
  readonly traceparent: string;
  /** Set if the request for the sealed lane already included its ticket. */
  readonly ticket?: string | undefined;
}

/** Receives the outcome of a dial on a sealed lane, before any payload is forwarded. */
export type SealedDialListener = (
  outcome: DialOutcome,
  report: Pick<carry.SealedDialReport, 'detail' | 'traceparent' | 'grant'>,
) => void;

export interface AgentSealedLaneDeps {
  /**
   * Presents the ticket and completes the handshake. Resolves with undefined unless the peer is the user to whom the
   * lane was granted.
   */
  accept(ticket: string): Promise<{ readonly lane: Lane; readonly peer: StreamPeer } | undefined>;
  /** Whether the client needs a new lane for further connections. This lane is then closed once it is idle. */
  readonly isOutdated?: () => boolean;
  /** Serves a dial exactly as on an ordinary lane. Returns true if the lane now forwards a connection. */
  dial(lane: Lane, open: carry.Open, onOutcome: SealedDialListener): Promise<boolean>;
}

const REPORT_INTERVAL_MS = 1_000;
const CLOSE_REPORT_DELAY_MS = 2;
/** Heartbeats let the client detect a broken path, and keep load balancers from closing an idle lane. */
const REPORTS_PER_HEARTBEAT = 5;
/** Idle timeout for a sealed lane. The client normally closes an unused lane much sooner. */
const IDLE_TIMEOUT_MS = 180_000;
/** How long to wait for a connection permit. This allows for rate limiting delays at two root proxies. */
const PERMIT_TIMEOUT_MS = 5_000;

/**
 * The agent's end of a sealed lane. It serves one user's connections to one target, one at a time, and reports each
 * connection on the control lane. Every connection needs a permit from the root proxies and must pass the agent's usual
 * authorization checks.
 */
export class AgentSealedLane {
  /** Resolves when the sealed lane has closed and its control lane is released. */
  readonly closed: Promise<void>;
  readonly #control: ControlLane;
  readonly #grant: SealedLaneGrant;
  readonly #deps: AgentSealedLaneDeps;
  readonly #ticketTimer: NodeJS.Timeout;
  #lane: Lane | undefined;
  #hasTicket = false;
  /** The ID of the next connection, once the root proxies have admitted it. */
  #permit: string | undefined;
  #onPermit: (() => void) | undefined;
  #isFirstDial = true;
  #isBusy = false;
  #isRetired = false;
  #isDraining = false;
  /** The lane's byte counters at the start of the current connection, and the last reported byte count. */
  #open: { readonly sent: number; readonly received: number; reported: bigint } | undefined;
  /** The previous connection's final report, while it is delayed so that the next dial can start first. */
  #unsentClose: carry.SealedCloseReport | undefined;

  constructor(controlLane: Lane, grant: SealedLaneGrant, deps: AgentSealedLaneDeps) {
    this.#grant = grant;
    this.#deps = deps;
    this.#permit = grant.claim.connection;
    this.#control = new ControlLane(controlLane);
    this.closed = this.#control.released;
    const late = (): void =>
      this.#control.reset('tunnel-lost', 'timed out waiting for the client to connect to the sealed lane');
    this.#ticketTimer = setTimeout(late, TICKET_TTL_MS).unref();
    if (grant.ticket !== undefined) this.#receive({ $case: 'ticket', value: grant.ticket });
    this.#control.start({
      received: (message) => this.#receive(message),
      ended: () => this.abort('tunnel-lost', 'the root proxy closed the sealed lane'),
      lost: (reason, detail) => this.abort(reason, detail),
    });
  }

  /** Like `retire`, but still serves the initial dial for which the lane was granted. */
  drain(): void {
    this.#isDraining = true;
    if (!this.#isFirstDial) this.retire();
  }

  /** Accepts no more connections, and closes the lane once it is idle. */
  retire(): void {
    this.#isRetired = true;
    this.#onPermit?.();
    if (this.#lane === undefined) this.#control.finish();
    else if (!this.#isBusy) closeUnanswered(this.#lane);
  }

  /** Closes the lane now. With `tunnel-lost`, its connection stays resumable. */
  abort(reason: ResetReason, detail: string): void {
    this.#lane?.fail(reason, detail);
    this.retire();
  }

  #receive(message: SealedControlMessage): void {
    if (message.$case === 'retire') return this.retire();
    if (message.$case === 'permit') {
      this.#permit = message.value;
      return this.#onPermit?.();
    }
    if (message.$case === 'ticket' && isTicket(message.value) && !this.#hasTicket) {
      this.#hasTicket = true;
      clearTimeout(this.#ticketTimer);
      return void this.#run(message.value);
    }
    if (message.$case === 'ticket' && this.#hasTicket && message.value === this.#grant.ticket) return;
    const detail = `unexpected ${message.$case} message on a control lane`;
    this.#control.reset('protocol-error', detail);
    this.abort('protocol-error', detail);
  }

  async #run(ticket: string): Promise<void> {
    const accepted = await this.#deps.accept(ticket);
    if (accepted === undefined) return this.#control.reset('tunnel-lost', 'the handshake of the sealed lane failed');
    const { lane, peer } = accepted;
    this.#lane = lane;
    lane.heartbeatFields = () => ({ servesProbes: true });
    let ticks = 0;
    const timer = setInterval(() => {
      this.#reportProgress(lane);
      if (!this.#isDraining && this.#deps.isOutdated?.() === true) this.drain();
      ticks += 1;
      if (ticks % REPORTS_PER_HEARTBEAT === 0) lane.beat();
    }, REPORT_INTERVAL_MS).unref();
    while (lane.isOpen && !this.#isRetired) await this.#serveNext(lane, peer);
    clearInterval(timer);
    closeUnanswered(lane);
    this.#sendClose();
    this.#control.finish();
  }

  async #serveNext(lane: Lane, peer: StreamPeer): Promise<void> {
    const message = await lane.next(IDLE_TIMEOUT_MS);
    if (message?.$case !== 'open' || !this.#isGranted(message.value.target))
      return lane.fail('protocol-error', 'expected a request to open a connection to the target of this sealed lane');
    const permit = await this.#takePermit();
    if (permit === undefined || !lane.isOpen) return closeUnanswered(lane);
    this.#isBusy = true;
    const done = lane.done();
    const startedAt = performance.now();
    const onOutcome: SealedDialListener = (outcome, report) => {
      const durationMs = Math.round(performance.now() - startedAt);
      this.#sendClose();
      if (outcome === 'connected') this.#open = { ...lane.totals, reported: 0n };
      this.#control.send({
        $case: 'dialled',
        value: { ...report, code: outcomeToWire(outcome), durationMs },
      });
    };
    const isCarried = await this.#deps.dial(lane, this.#bind(message.value, peer, permit), onOutcome);
    await (isCarried ? done : yieldToEventLoop());
    if (isCarried) this.#reportClose(lane);
    this.#isBusy = false;
    if (this.#isDraining) this.retire();
  }

  /** Reports whether the client's requested target is the one that the root proxies admitted. */
  #isGranted(wanted: carry.Target | undefined): boolean {
    const { leaf, node, port } = this.#grant.target;
    return wanted?.leaf === leaf && wanted.node === node && (wanted.port === 0 || wanted.port === port);
  }

  /**
   * Builds the dial request. The user's identity comes from the TLS session. Fields that only root proxies may set are
   * not copied from the client's message.
   */
  #bind(
    { timeoutMs, resume, probe, userRequest, ...open }: carry.Open,
    peer: StreamPeer,
    connection: string,
  ): carry.Open {
    const { target, claim } = this.#grant;
    const certificates = [Buffer.from(peer.certificate ?? [])];
    const traceparent = this.#isFirstDial ? this.#grant.traceparent : open.traceparent;
    this.#isFirstDial = false;
    return {
      target,
      hops: 0,
      user: '',
      timeoutMs,
      resume,
      probe,
      traceparent,
      claim: { ...claim, connection },
      userRequest: { ...userRequest, who: { $case: 'certificate', value: { certificates } } },
    };
  }

  async #takePermit(): Promise<string | undefined> {
    if (this.#permit === undefined && !this.#isRetired) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const late = setTimeout(resolve, PERMIT_TIMEOUT_MS);
      this.#onPermit = resolve;
      await promise;
      clearTimeout(late);
    }
    const permit = this.#permit;
    this.#permit = undefined;
    return this.#isRetired ? undefined : permit;
  }

  #countBytes({ totals }: Lane): carry.SealedBytesReport {
    const { sent, received } = this.#open ?? totals;
    return { upBytes: BigInt(totals.received - received), downBytes: BigInt(totals.sent - sent) };
  }

  #reportProgress(lane: Lane): void {
    if (this.#open === undefined) return;
    const bytes = this.#countBytes(lane);
    if (bytes.upBytes + bytes.downBytes === this.#open.reported) return;
    this.#open.reported = bytes.upBytes + bytes.downBytes;
    this.#control.send({ $case: 'progress', value: bytes });
  }

  #reportClose(lane: Lane): void {
    const { failure } = lane;
    const reset = failure && { reason: reasonToWire(failure.reason), detail: failure.detail };
    const value = { bytes: this.#countBytes(lane), reset, byUser: failure?.isLocal === false };
    this.#open = undefined;
    this.#unsentClose = value;
    // If the next dial has already arrived, start it first. Its outcome is usually reported before the timer fires.
    if (lane.isOpen && lane.hasPendingMessage && this.#permit !== undefined) {
      setTimeout(() => this.#sendClose(), CLOSE_REPORT_DELAY_MS).unref();
    } else {
      this.#sendClose();
    }
  }

  #sendClose(): void {
    if (this.#unsentClose !== undefined) this.#control.send({ $case: 'closed', value: this.#unsentClose });
    this.#unsentClose = undefined;
  }
}

/**
 * Closes a lane that has no connection. The reset tells a client whose dial is in flight that it may retry elsewhere.
 */
function closeUnanswered(lane: Lane): void {
  lane.reset('tunnel-lost', 'the agent closed the sealed lane');
}
