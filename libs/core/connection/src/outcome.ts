import { carry } from '@xylem/wire';

/** The result of a dial. It mirrors xylem.carry.v1.OutcomeCode. */
export type DialOutcome =
  | 'connected'
  /** The node's host refused the connection. */
  | 'refused'
  | 'timed-out'
  /** The policy or the agent's node list denies the dial. */
  | 'denied'
  /** The leaf cluster is known but has no such node or port. */
  | 'no-such-node'
  | 'no-such-leaf'
  /** The leaf cluster is known, but none of its agents is connected to any root proxy. */
  | 'leaf-offline'
  /** The request itself is malformed. */
  | 'invalid'
  | 'overloaded'
  /** The agent has no route to the node's host, or cannot resolve its name. */
  | 'unreachable'
  /** The tunnel was lost before the outcome was known. The dial may have reached the node; the client retries it. */
  | 'tunnel-lost';

/** Why a connection was reset. These are the values of xylem.carry.v1.Reason that apply to connections. */
export type ResetReason =
  /** A TCP connection at either end was reset or failed. */
  | 'peer-reset'
  | 'tunnel-lost'
  | 'drain-deadline'
  | 'data-loss'
  | 'protocol-error'
  | 'shutdown'
  | 'overloaded'
  | 'timeout'
  /** The client cancelled the request. */
  | 'cancelled'
  | 'denied'
  | 'stale-incarnation';

const { OutcomeCode, Reason } = carry;

const OUTCOME_TO_WIRE: Readonly<Record<DialOutcome, carry.OutcomeCode>> = {
  connected: OutcomeCode.OUTCOME_CODE_CONNECTED,
  refused: OutcomeCode.OUTCOME_CODE_REFUSED,
  'timed-out': OutcomeCode.OUTCOME_CODE_TIMED_OUT,
  denied: OutcomeCode.OUTCOME_CODE_DENIED,
  'no-such-node': OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE,
  'no-such-leaf': OutcomeCode.OUTCOME_CODE_NO_SUCH_LEAF,
  'leaf-offline': OutcomeCode.OUTCOME_CODE_LEAF_OFFLINE,
  invalid: OutcomeCode.OUTCOME_CODE_INVALID,
  overloaded: OutcomeCode.OUTCOME_CODE_OVERLOADED,
  unreachable: OutcomeCode.OUTCOME_CODE_UNREACHABLE,
  'tunnel-lost': OutcomeCode.OUTCOME_CODE_TUNNEL_LOST,
};

const REASON_TO_WIRE: Readonly<Record<ResetReason, carry.Reason>> = {
  'peer-reset': Reason.REASON_PEER_RESET,
  'tunnel-lost': Reason.REASON_TUNNEL_LOST,
  'drain-deadline': Reason.REASON_DRAIN_DEADLINE,
  'data-loss': Reason.REASON_DATA_LOSS,
  'protocol-error': Reason.REASON_PROTOCOL_ERROR,
  shutdown: Reason.REASON_SHUTDOWN,
  overloaded: Reason.REASON_OVERLOADED,
  timeout: Reason.REASON_TIMEOUT,
  cancelled: Reason.REASON_CANCELLED,
  denied: Reason.REASON_DENIED,
  'stale-incarnation': Reason.REASON_STALE_INCARNATION,
};

const OUTCOME_FROM_WIRE = invert(OUTCOME_TO_WIRE);
const REASON_FROM_WIRE = invert(REASON_TO_WIRE);

function invert<Name extends string, Code>(table: Readonly<Record<Name, Code>>): ReadonlyMap<Code, Name> {
  const names = new Map<Code, Name>();
  for (const name in table) names.set(table[name], name);
  return names;
}

/** Outcomes caused by the user's request rather than by a fault in the deployment. */
export const USER_ERROR_OUTCOMES: ReadonlySet<string> = new Set<DialOutcome>([
  'denied',
  'no-such-node',
  'no-such-leaf',
  'invalid',
]);
export const DIAL_OUTCOMES: readonly DialOutcome[] = [...OUTCOME_FROM_WIRE.values()];
export const RESET_REASONS: readonly ResetReason[] = [...REASON_FROM_WIRE.values()];

export function outcomeToWire(outcome: DialOutcome): carry.OutcomeCode {
  return OUTCOME_TO_WIRE[outcome];
}

/** Converts a wire code to an outcome. Returns undefined for an unknown code, which is a protocol error. */
export function outcomeFromWire(code: number): DialOutcome | undefined {
  for (const [known, name] of OUTCOME_FROM_WIRE) if (known === code) return name;
  return undefined;
}

export function reasonToWire(reason: ResetReason): carry.Reason {
  return REASON_TO_WIRE[reason];
}

/** Converts a wire code to a reset reason. Unknown and tunnel-only codes map to `peer-reset`. */
export function reasonFromWire(code: number): ResetReason {
  for (const [known, name] of REASON_FROM_WIRE) if (known === code) return name;
  return 'peer-reset';
}
