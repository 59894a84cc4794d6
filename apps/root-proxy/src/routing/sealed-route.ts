import { randomUUID } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { toPrintableAscii } from '@xylem/base';
import {
  CiphertextRelay,
  ControlLane,
  PeerTimeoutError,
  createTicket,
  isTicket,
  outcomeFromWire,
  reasonFromWire,
} from '@xylem/connection';
import type {
  ConnectionResult,
  DialOutcome,
  Lane,
  ReadThrottleFactory,
  ResetReason,
  SealedControlMessage,
} from '@xylem/connection';
import { readBuffered } from '@xylem/net';
import type { carry } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import type { TicketTable } from './tickets.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { principalOf } from './quotas.ts';

/** One connection on a sealed lane. The byte counts are the agent's latest report. */
export interface SealedConnection {
  readonly grant: carry.Grant | undefined;
  readonly id: string;
  readonly request: RouterDialRequest;
  readonly openedAt: number;
  upBytes: number;
  downBytes: number;
}

/** The result of a dial on a sealed lane. */
export interface SealedDialResult {
  readonly id: string;
  readonly outcome: DialOutcome;
  readonly detail: string;
  readonly traceparent: string;
  readonly durationMs: number;
  readonly grant?: carry.Grant | undefined;
}

/** The router functions that one sealed lane depends on. */
export interface SealedRouteHost {
  readonly tickets: TicketTable;
  /** The agent's reserved ticket, if the next hop is the agent. */
  readonly ticket: string | undefined;
  readonly throttle: ReadThrottleFactory;
  /** Set if the next hop is a root proxy. Resolves with a raw stream to it, or with undefined on failure. */
  readonly openPeerStream: (() => Promise<Duplex | undefined>) | undefined;
  /**
   * Admits one more connection. Returns the rate limiter's delay in milliseconds, or undefined if the connection is
   * refused.
   */
  admitNext(): number | undefined;
  /** Returns why the policy now denies the user's connections, if it does. */
  denial(): string | undefined;
  /** Records a dial, and returns its request with the trace context of this root proxy's span. */
  dialled(result: SealedDialResult): RouterDialRequest;
  connectionClosed(connection: SealedConnection, end: ConnectionResult): void;
  /** Called when the lane starts or stops being idle. */
  setIdle(isIdle: boolean): void;
  /** Called once, when the sealed lane has closed. `released` resolves when its control lane can be reused. */
  closed(released: Promise<void>): void;
}

/** Time allowed for the last ciphertext and the agent's last report after a part of the route has closed. */
const LAST_REPORT_MS = 1_000;

/**
 * The root proxy's state for one sealed lane. It pairs the client's and the agent's TCP connections by the single-use
 * tickets that they present, admits each user connection by sending the agent a permit in advance, and records the
 * agent's reports.
 *
 * If the route has two root proxies, the one with the tunnel issues the tickets. The user's root proxy also accepts the
 * client's ticket, and relays the ciphertext. Permits and reports pass through both root proxies, so each applies its
 * own limits.
 */
export class SealedRoute {
  /** The open connection, if any. */
  connection: SealedConnection | undefined;
  readonly #request: RouterDialRequest;
  readonly #host: SealedRouteHost;
  /** The control lanes towards the user and towards the agent. */
  readonly #user: ControlLane;
  readonly #agent: ControlLane;
  readonly #tickets: string[] = [];
  readonly #sockets: { user?: Duplex; agent?: Duplex } = {};
  #relay: CiphertextRelay | undefined;
  /** The ID of the connection that has been admitted but not yet reported. */
  #permit: string | undefined;
  #dials = 0;
  #isRetired = false;
  #isClosed = false;
  #closing: NodeJS.Timeout | undefined;

  /** @param id The ID of the dial that requested the lane. The lane's first connection uses the same ID. */
  constructor(id: string, request: RouterDialRequest, user: Lane, agent: Lane, host: SealedRouteHost) {
    this.#permit = id;
    this.#request = request;
    this.#host = host;
    this.#user = new ControlLane(user);
    this.#agent = new ControlLane(agent);
  }

  start(): void {
    this.#agent.start({
      received: (message) => this.#receiveFromAgent(message),
      ended: () => this.#finish(),
      lost: (reason, detail) => this.cut(reason, detail, 'node'),
    });
    this.#user.start({
      received: (message) => this.#receiveFromUser(message),
      ended: () => this.#closeSoon('the client closed the sealed lane'),
      lost: (reason, detail) => (reason === 'tunnel-lost' ? this.#closeSoon(detail) : this.cut(reason, detail, 'user')),
    });
    const { ticket, tickets } = this.#host;
    if (ticket === undefined) return;
    if (this.#isClosed) return tickets.cancel(ticket);
    this.#expect(ticket, (socket) => {
      // Discard the agent's ClientHello, whose only purpose is to carry the ticket.
      readBuffered(socket);
      this.#pair('agent', socket);
    });
    this.#agent.send({ $case: 'ticket', value: ticket });
    this.#inviteUser(createTicket());
  }

  /** Stops relaying immediately and sends the reason to both endpoints. After `tunnel-lost`, the connection resumes. */
  cut(reason: ResetReason, detail: string, lostSide?: ConnectionResult['lostSide']): void {
    if (this.#isClosed) return;
    this.#relay?.stop();
    this.#user.reset(reason, detail);
    this.#agent.reset(reason, detail);
    this.#settle(reason, detail, lostSide);
  }

  /** Withdraws the agent's permit if the policy now denies the user. An open connection continues. */
  retireIfDenied(): void {
    if (!this.#isRetired && this.#host.denial() !== undefined) this.#retire();
  }

  #expect(ticket: string, arrived: (socket: Duplex) => void): void {
    const expired = (): void =>
      this.cut('tunnel-lost', "the client's single-use ticket for the sealed lane was not presented in time");
    if (this.#host.tickets.expect(ticket, arrived, expired)) this.#tickets.push(ticket);
    else this.cut('protocol-error', 'the single-use ticket for this sealed lane is already in use');
  }

  #inviteUser(ticket: string): void {
    this.#expect(ticket, (socket) => {
      socket.on('error', (error) => error instanceof PeerTimeoutError && this.cut('timeout', error.message, 'user'));
      this.#pair('user', socket);
      void this.#host.openPeerStream?.().then((stream) => {
        if (stream === undefined) this.cut('tunnel-lost', 'the next root proxy cannot be reached');
        else this.#pair('agent', stream);
      });
    });
    this.#user.send({ $case: 'ticket', value: ticket });
  }

  #pair(side: 'user' | 'agent', socket: Duplex): void {
    if (this.#isClosed) return void socket.destroy();
    this.#sockets[side] = socket;
    const { user, agent } = this.#sockets;
    if (user === undefined || agent === undefined) return;
    this.#relay = new CiphertextRelay(user, agent, {
      owner: principalOf(this.#request).name,
      throttle: this.#host.throttle,
      onOverloaded: (detail) => this.cut('overloaded', detail),
    });
    void this.#relay.closed.then(() => this.#closeSoon('the sealed lane was closed'));
  }

  #receiveFromUser(message: SealedControlMessage): void {
    // Accept control messages only from a forwarding root proxy. A user could bypass the limits by sending permits.
    const isPeer = this.#request.hops > 0;
    if (isPeer && message.$case === 'permit') this.#sendPermit();
    else if (isPeer && message.$case === 'retire') this.#retire();
    else this.cut('protocol-error', `unexpected ${message.$case} message on a control lane`, 'user');
  }

  #receiveFromAgent(message: SealedControlMessage): void {
    const { connection } = this;
    const permit = this.#permit;
    const expectsTicket = this.#host.openPeerStream !== undefined && this.#tickets.length === 0;
    if (message.$case === 'ticket' && expectsTicket && isTicket(message.value)) return this.#inviteUser(message.value);
    if (this.#request.hops > 0) this.#user.send(message);
    if (message.$case === 'dialled' && permit !== undefined && connection === undefined)
      this.#dialled(permit, message.value);
    else if (message.$case === 'progress' && connection !== undefined) updateBytes(connection, message.value);
    else if (message.$case === 'closed' && connection !== undefined) this.#connectionClosed(connection, message.value);
    else this.cut('protocol-error', `unexpected ${message.$case} message on a control lane`, 'node');
  }

  #dialled(id: string, { code, detail, traceparent, durationMs, grant }: carry.SealedDialReport): void {
    const outcome = outcomeFromWire(code) ?? 'invalid';
    this.#permit = undefined;
    this.#dials += 1;
    const request = this.#host.dialled({
      id,
      outcome,
      detail: toPrintableAscii(detail),
      traceparent,
      durationMs,
      grant,
    });
    if (outcome !== 'connected') return this.#becomeIdle();
    this.connection = { id, request, grant, openedAt: now(), upBytes: 0, downBytes: 0 };
    this.#host.setIdle(false);
    // The permit may be a minute old. If the policy now denies the dial, make the client start a new dial.
    const denial = this.#host.denial();
    if (denial !== undefined) return this.cut('tunnel-lost', denial);
    // A lane that is being reused gets its next permit now, so that back-to-back dials need not wait for a permit.
    if (this.#dials > 1 && this.#request.hops === 0) this.#sendPermit();
  }

  #connectionClosed(connection: SealedConnection, { bytes, reset, byUser }: carry.SealedCloseReport): void {
    if (bytes !== undefined) updateBytes(connection, bytes);
    if (reset === undefined) {
      this.#recordClose(undefined, '', undefined);
      return this.#becomeIdle();
    }
    this.#recordClose(reasonFromWire(reset.reason), toPrintableAscii(reset.detail), byUser ? 'user' : 'node');
    this.#host.setIdle(true);
  }

  #becomeIdle(): void {
    this.#host.setIdle(true);
    if (this.#request.hops === 0) this.#sendPermit();
  }

  #sendPermit(): void {
    if (this.#permit !== undefined || this.#isRetired || this.#isClosed) return;
    const waitMs = this.#request.seal?.reusable === true ? this.#host.admitNext() : undefined;
    if (waitMs === undefined) return this.#retire();
    const permit = randomUUID();
    const send = (): void => {
      if (!this.#isClosed) this.#agent.send({ $case: 'permit', value: permit });
    };
    this.#permit = permit;
    // Defer the permit even without a rate limit delay, so that the current connection's ciphertext is forwarded first.
    if (waitMs > 0) setTimeout(send, waitMs).unref();
    else setImmediate(send);
  }

  /**
   * Tells the agent to close the lane when the lane is idle, so that the user's next dial goes through the router
   * again.
   */
  #retire(): void {
    this.#isRetired = true;
    this.#agent.send({ $case: 'retire', value: true });
  }

  #closeSoon(detail: string): void {
    if (!this.#isClosed) this.#closing ??= setTimeout(() => this.cut('tunnel-lost', detail, 'user'), LAST_REPORT_MS);
  }

  /** Completes an orderly close by the agent. Its last ciphertext may still be on the way to the user. */
  #finish(): void {
    if (this.#isClosed) return;
    this.#agent.finish();
    this.#user.finish();
    void this.#user.released.then(() => setTimeout(() => this.#relay?.stop(), LAST_REPORT_MS).unref());
    this.#settle('tunnel-lost', 'the agent closed the sealed lane', 'node');
  }

  #settle(reason: ResetReason, detail: string, lostSide: ConnectionResult['lostSide']): void {
    this.#isClosed = true;
    clearTimeout(this.#closing);
    for (const ticket of this.#tickets) this.#host.tickets.cancel(ticket);
    if (this.#relay === undefined) for (const socket of Object.values(this.#sockets)) socket.destroy();
    if (this.#dials === 0 && this.#permit !== undefined) {
      const outcome = reason === 'denied' ? reason : 'tunnel-lost';
      this.#host.dialled({ id: this.#permit, outcome, detail, traceparent: '', durationMs: 0 });
    }
    this.#recordClose(reason, detail, lostSide);
    this.#host.closed(this.#agent.released);
  }

  #recordClose(reason: ResetReason | undefined, detail: string, lostSide: ConnectionResult['lostSide']): void {
    const { connection } = this;
    if (connection === undefined) return;
    this.connection = undefined;
    const { upBytes, downBytes } = connection;
    const kind = reason === undefined ? 'clean' : 'reset';
    this.#host.connectionClosed(connection, { kind, reason, detail, lostSide, upBytes, downBytes });
  }
}

/** Applies the byte counts that the agent reports. They never decrease, because they feed monotonic metrics. */
function updateBytes(connection: SealedConnection, { upBytes, downBytes }: carry.SealedBytesReport): void {
  connection.upBytes = Math.max(connection.upBytes, Math.min(Number(upBytes), Number.MAX_SAFE_INTEGER));
  connection.downBytes = Math.max(connection.downBytes, Math.min(Number(downBytes), Number.MAX_SAFE_INTEGER));
}
