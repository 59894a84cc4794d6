/** Why a dial was denied: a code for programs, and a message for the user. */
import { formatExplanation } from '@xylem/base';
import type { Target, Explanation } from '@xylem/base';
import { explainDenial } from './explain.ts';
import type { PolicyDecision, PolicyQuery } from './types.ts';

/** The values of `denial_reason` (docs/reference/protocol.md). Unknown codes from later releases map to `other`. */
const DENIAL_REASONS = [
  'mfa-required',
  'seal-required',
  'recording-required',
  'approval-required',
  'account-not-granted',
  'closed',
  'locked',
  'agent-too-old',
  'policy',
  'other',
] as const;

export type DenialReason = (typeof DENIAL_REASONS)[number];

export interface Denial {
  readonly reason: DenialReason;
  readonly detail: string;
  /** `detail` as fields. It is not sent to peers or agents. */
  readonly explanation?: Explanation;
}

/**
 * Builds the denial for a decision that does not permit a connection.
 *
 * @param isRecorded Whether the connection is recorded, in which case a record rule is not the cause of the denial.
 */
export function toDenial(
  decision: PolicyDecision,
  query: Target & Pick<PolicyQuery, 'user' | 'isDatabase'>,
  isRecorded = false,
): Denial {
  const { allowed, rule, sealedBy } = decision;
  const unmet = isRecorded && sealedBy !== undefined ? { allowed, rule, sealedBy, recordedBy: undefined } : decision;
  const explanation = explainDenial(unmet, query);
  return { reason: classify(unmet), detail: formatExplanation(explanation), explanation };
}

function classify({ recordedBy, sealedBy, requestable }: Omit<PolicyDecision, 'reason'>): DenialReason {
  if (sealedBy !== undefined) return recordedBy === undefined ? 'seal-required' : 'policy';
  if (recordedBy !== undefined) return 'recording-required';
  return requestable === undefined ? 'policy' : 'approval-required';
}

/** Returns the reason of a denied dial's outcome. */
export function readDenialReason({ denialReason }: { readonly denialReason?: string | undefined }): DenialReason {
  return DENIAL_REASONS.find((reason) => reason === denialReason) ?? 'other';
}
