/** The request that opens or resumes a connection on a lane, and its answer. */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { SSH_EARLY_DATA_TOKEN, outcomeFromWire, sendEarlyData } from '@xylem/connection';
import type { DialOutcome, EarlyDataSource, Lane, LaneMessage } from '@xylem/connection';
import { readDenialReason } from '@xylem/policy';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { RouteProbe } from './route-probe.ts';
import { withProgress } from '../terminal/progress.ts';

/** Time allowed beyond the dial timeout for the round trip to the root proxy. */
const OUTCOME_MARGIN_MS = 5_000;
export const RESUME_MS = 3_000;

/** One attempt to open or resume a connection. */
export interface DialAttempt
  extends Pick<carry.UserRequest, 'wantsHostKey' | 'sshLogin'>, Pick<carry.Open, 'resume' | 'seal'> {
  readonly target: Target;
  readonly traceparent: string;
  readonly timeoutMs: number;
  readonly earlyData?: EarlyDataSource | undefined;
  readonly probe?: RouteProbe | undefined;
}

/** The result of sending a request on a lane: the lane and the response. */
export interface Exchange {
  readonly lane: Lane;
  readonly userRequest: carry.UserRequest;
  readonly answer: LaneMessage | undefined;
  /** If the lane is sealed, the verified name of the agent at its other end. */
  readonly sealedTo?: string | undefined;
  /** The early data token, if the dial sent early data that must not be delivered twice. */
  readonly earlyDataToken?: string | undefined;
}

/**
 * Sends the `open` message of a dial and waits for the answer.
 *
 * @param token The agent's early data token. It is given only on a sealed lane, where root proxies cannot read the
 *   data. Without a token, only SSH's identification string is sent early.
 */
export async function sendOpen(
  lane: Lane,
  { wantsHostKey, sshLogin, earlyData, probe, ...open }: DialAttempt,
  credentials: carry.UserRequest,
  token?: string,
): Promise<Exchange> {
  const userRequest = { ...credentials, wantsHostKey, sshLogin };
  lane.send({ $case: 'open', value: { ...open, hops: 0, user: '', userRequest, probe: probe && true } });
  const isSsh = wantsHostKey === true && open.seal === undefined;
  const sentToken = isSsh ? SSH_EARLY_DATA_TOKEN : token;
  const stop = sentToken === undefined ? undefined : earlyData && sendEarlyData(lane, sentToken, earlyData);
  const answer = await (open.resume === undefined
    ? withProgress(`connecting to ${formatTarget(open.target)}`, lane.next(open.timeoutMs + OUTCOME_MARGIN_MS))
    : lane.next(2 * RESUME_MS));
  return { lane, userRequest, answer, earlyDataToken: stop?.() === true && !isSsh ? token : undefined };
}

export function isConnected({ answer }: Exchange): boolean {
  return answer?.$case === 'outcome' && outcomeFromWire(answer.value.code) === 'connected';
}

export function isDeniedFor(answer: LaneMessage | undefined, reason: DenialReason): boolean {
  if (answer?.$case !== 'outcome' || outcomeFromWire(answer.value.code) !== 'denied') return false;
  return readDenialReason(answer.value) === reason;
}

const ROUTE_FAULTS: ReadonlySet<DialOutcome | undefined> = new Set([
  'overloaded',
  'tunnel-lost',
  'leaf-offline',
  'timed-out',
] as const);

/** Reports whether a dial failed in a way that another root proxy might avoid. */
export function isRouteAtFault({ answer }: Exchange): boolean {
  return answer?.$case !== 'outcome' || ROUTE_FAULTS.has(outcomeFromWire(answer.value.code));
}
