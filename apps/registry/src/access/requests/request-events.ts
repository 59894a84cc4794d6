/** The audit events of access requests. */
import { formatAccessDuration, formatExpiry } from '@xylem/policy';
import type { ChangeEntry } from '../../store/transaction.ts';
import { getOriginalId } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import { formatRequestLabels, formatRequestScope, listRequestTargets, listRuleNames } from './request-view.ts';

export const EVENT_KINDS = {
  pending: 'access.requested',
  approved: 'access.approved',
  denied: 'access.denied',
  revoked: 'access.revoked',
  expired: 'access.expired',
} as const;
export type AccessEventKind = (typeof EVENT_KINDS)[keyof typeof EVENT_KINDS];

/** The audit log truncates any value in `details` that is longer than this. */
const MAX_DETAIL_LENGTH = 256;

export function toAuditEntry(request: AccessRequestRecord, user: string): ChangeEntry {
  const { id, status, reason, comment = '' } = request;
  const [labels, originalId] = [formatRequestLabels(request), getOriginalId(request)];
  return {
    kind: EVENT_KINDS[status],
    actor: `user/${user}`,
    subject: formatRequestScope(request),
    details: {
      request: id,
      requester: request.user,
      rule: listRuleNames(request).join(','),
      duration: formatAccessDuration(request.durationMs),
      reason,
      ...(status === 'approved' && { until: formatExpiry(request.untilMs) }),
      ...(status === 'expired' ? { wasApproved: request.decidedBy !== undefined } : comment !== '' && { comment }),
      ...(labels !== '' && { selector: labels }),
      ...(originalId !== id && { extends: originalId }),
      ...describeTargets(listRequestTargets(request)),
    },
  };
}

/** If there are several targets, spreads them over the fields `nodes`, `nodes2` and so on, to avoid truncation. */
function describeTargets(targets: readonly string[]): Readonly<Record<string, string>> {
  const lists: string[] = [];
  for (const target of targets.length > 1 ? targets : []) {
    const fits = (lists.at(-1)?.length ?? Infinity) + target.length < MAX_DETAIL_LENGTH;
    lists.push(fits ? `${lists.pop()},${target}` : target);
  }
  return Object.fromEntries(lists.map((list, index) => [index === 0 ? 'nodes' : `nodes${index + 1}`, list]));
}
