import type { Duplex } from 'node:stream';
import type { Explanation } from '@xylem/base';
import { SocketEndpoint, createDuplexPair } from '@xylem/connection';
import type { Connection, DialOutcome, Endpoint, ResetReason } from '@xylem/connection';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { RouterDialRequest } from './types.ts';

/** A connection that the node has accepted. The caller must call `carry` exactly once. */
export interface DialledConnection {
  /**
   * `grant` is the agent's access decision. It is undefined if the agent or a peer on the route is too old to report
   * it.
   */
  readonly dial: { readonly request: RouterDialRequest; readonly grant: carry.Grant | undefined };
  /** The tunnel that the connection currently uses, or undefined if it is routed through a peer. */
  readonly tunnel:
    | { readonly hello: { readonly agent: string }; readonly roundTripMs: number | undefined; challenge(): unknown }
    | undefined;
  /** Returns the resumable endpoint that faces the node. Call it at most once. */
  usersEnd(): Endpoint;
  /** Forwards bytes between the two sides until both have closed. */
  carry(user: Endpoint, node?: Endpoint): Connection;
}

type DialAnswer =
  | { readonly outcome: 'connected'; readonly connection: DialledConnection }
  | (Pick<NotConnectedError, 'outcome'> & {
      readonly detail: string;
      readonly reason?: DenialReason | undefined;
      readonly explanation?: Explanation | undefined;
    });

/** The part of the router's interface that the root proxy's own gateways use to dial. */
export interface Dialer {
  dial(request: RouterDialRequest): { readonly answer: Promise<DialAnswer> };
}

const ROUTE_LOST: ReadonlySet<ResetReason> = new Set(['tunnel-lost', 'drain-deadline', 'shutdown']);

/**
 * An endpoint that reports the reason for a reset through a callback, because a duplex pair cannot carry the reason.
 */
export class InProcessEndpoint extends SocketEndpoint {
  readonly #onReset: Endpoint['reset'];

  constructor(stream: Duplex, onReset: Endpoint['reset']) {
    super(stream);
    this.#onReset = onReset;
  }

  override reset(reason: ResetReason = 'peer-reset', detail = ''): void {
    this.#onReset(reason, detail);
    super.reset();
  }
}

/** Reports a failed dial. The message is suitable for users. */
export class NotConnectedError extends Error {
  readonly outcome: Exclude<DialOutcome, 'connected'>;
  /** Set if the outcome is `denied`. */
  readonly reason: DenialReason | undefined;
  /** Set if this root proxy has denied the dial by the policy. */
  readonly explanation: Explanation | undefined;

  constructor(
    outcome: Exclude<DialOutcome, 'connected'>,
    detail: string,
    reason?: DenialReason,
    explanation?: Explanation,
  ) {
    super(detail === '' ? outcome : detail);
    this.outcome = outcome;
    this.reason = reason;
    this.explanation = explanation;
  }
}

/** Reports whether a dial failed only because the login has not verified a second factor recently enough. */
export function needsSecondFactor(error: unknown): error is NotConnectedError {
  return error instanceof NotConnectedError && error.reason === 'mfa-required';
}

/** Dials on behalf of a user whose connection terminates in this process. Rejects with a NotConnectedError. */
export async function dialInProcess(
  dials: Dialer,
  order: Omit<RouterDialRequest, 'hops' | 'timeoutMs'>,
): Promise<DialledConnection> {
  const answer = await dials.dial({ ...order, hops: 0, timeoutMs: 0 }).answer;
  if (answer.outcome === 'connected') return answer.connection;
  throw new NotConnectedError(answer.outcome, answer.detail, answer.reason, answer.explanation);
}

/**
 * Exposes a connection as an in-process stream.
 *
 * @param node The node side of the connection.
 * @param lostError Creates the error with which the stream is destroyed if the route to the agent is lost.
 * @param onDenied Called with the reason, before the stream closes, if the user's access is withdrawn or expires, or
 * if someone ends the connection.
 */
export function toDuplexStream(
  connection: DialledConnection,
  node?: Endpoint,
  lostError?: (detail: string) => Error,
  onDenied?: (detail: string, reason: 'denied' | 'cancelled') => void,
): Duplex {
  return carryOnPair(createDuplexPair(), connection, node, lostError, onDenied);
}

/** Like `toDuplexStream`, but for an existing pair of streams, of which it returns the second. */
export function carryOnPair(
  [near, far]: readonly [Duplex, Duplex],
  ...[connection, node, lostError, onDenied]: Parameters<typeof toDuplexStream>
): Duplex {
  if (far.destroyed) near.destroy();
  near.once('close', () => far.destroy());
  far.once('close', () => near.destroy());
  const onReset = (reason: ResetReason, detail: string): void => {
    if ((reason === 'denied' || reason === 'cancelled') && detail !== '') onDenied?.(detail, reason);
    // Report the error only if no data is waiting to be read, because destroying the stream would discard that data.
    if (lostError !== undefined && ROUTE_LOST.has(reason) && near.writableLength === 0) far.destroy(lostError(detail));
  };
  connection.carry(new InProcessEndpoint(near, onReset), node);
  return far;
}
