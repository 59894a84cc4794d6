/** Defines what the client needs in order to resume a connection, and interprets the agent's responses. */
import { toPrintableAscii } from '@xylem/base';
import type { Endpoint } from '../endpoint.ts';
import type { Lane, LaneMessage } from '../lane.ts';
import { outcomeFromWire, reasonFromWire } from '../outcome.ts';
import type { DialOutcome, ResetReason } from '../outcome.ts';
import type { ResumeRequest } from './resumable-endpoint.ts';

/**
 * The number of connections by which resume requests may exceed a connection limit. A connection's old lane may count
 * towards the limit until the new lane has replaced it, so without this headroom, a user at the limit could resume
 * nothing.
 */
export const RESUME_HEADROOM = 128;

export type ResumeFailure =
  /** A temporary failure; a later attempt may succeed. */
  | { readonly kind: 'retryable'; readonly detail: string }
  | {
      readonly kind: 'over';
      readonly reason: ResetReason;
      readonly detail: string;
      /**
       * Set if logging in again would fix the failure. An idle connection on a standby channel then stays open, as it
       * would if it had a lane.
       */
      readonly needsLogin?: boolean;
      /** The agent's promise that the node received no early data with any of these space-separated tokens. */
      readonly earlyDataToken?: string;
    };

/** The result of one attempt to resume a connection on a new lane. */
export type ResumeResult =
  | { readonly kind: 'connected'; readonly lane: Endpoint; readonly receivedBytes: number }
  | ResumeFailure;

/** How the client reaches the agent to resume one connection. Its methods never reject. */
export interface ResumePath {
  /** The nonce of the dial that opened the connection. */
  readonly connection: Buffer;
  /** A key for the login and the agent. Connections with the same route fail and recover together. */
  readonly route: string;
  /**
   * A key for the target and the kind of lane. Connections with the same route and group can share a standby channel.
   */
  readonly group: string;
  resume(request: ResumeRequest): Promise<ResumeResult>;
  /** Opens a standby channel and joins it to `channel`. Resolves with undefined on success. */
  openStandby(channel: Endpoint): Promise<ResumeFailure | undefined>;
  /** Called after each failure once attempts have been failing for some seconds. The connection may still resume. */
  onOutage?(detail: string): void;
}

/** The user's end of a connection that has no lane. */
export interface DetachedConnection {
  readonly path: ResumePath;
  /** Whether the agent may still have to receive data, the end of the stream or a reset. */
  readonly hasUndelivered: boolean;
  readonly isReset: boolean;
  detach(): ResumeRequest;
  attach(lane: Endpoint, receivedBytes: number): void;
  abort(reason: ResetReason, detail: string): void;
}

/** Interprets the response to an `open` message that has `resume` set. */
export function parseResumeResponse(lane: Lane, answer: LaneMessage | undefined): ResumeResult {
  if (answer?.$case === 'reset') {
    const [reason, detail] = [reasonFromWire(answer.value.reason), toPrintableAscii(answer.value.detail)];
    return reason === 'denied' ? { kind: 'over', reason, detail } : { kind: 'retryable', detail };
  }
  if (answer?.$case !== 'outcome') return { kind: 'retryable', detail: 'timed out waiting for a response' };
  const { code, receivedBytes = 0n } = answer.value;
  const outcome = outcomeFromWire(code) ?? 'invalid';
  if (outcome === 'connected') return { kind: 'connected', lane, receivedBytes: Number(receivedBytes) };
  return classifyResumeFailure(outcome, toPrintableAscii(answer.value.detail), answer.value.earlyDataToken);
}

/** Classifies a failed resume attempt as permanent or temporary. */
export function classifyResumeFailure(
  outcome: Exclude<DialOutcome, 'connected'>,
  detail: string,
  earlyDataToken?: string,
): ResumeFailure {
  switch (outcome) {
    case 'denied':
      return { kind: 'over', reason: 'denied', detail };
    case 'refused':
    case 'invalid':
      return { kind: 'over', reason: 'peer-reset', detail, ...(earlyDataToken !== undefined && { earlyDataToken }) };
    default:
      return { kind: 'retryable', detail: detail === '' ? outcome : detail };
  }
}
