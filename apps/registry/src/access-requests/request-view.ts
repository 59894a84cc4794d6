/** Decides which access requests a user may see, and which actions the user may take on them. */
import { formatPort, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  buildApprovedRule,
  evaluatePolicy,
  findRequestableRules,
  formatAccessDuration,
  formatExpiry,
  formatSubject,
  formatTargetPattern,
  isAdmin,
  isApprover,
  isRequestableRule,
} from '@xylem/policy';
import type { AccessRequestView, RequestableNode } from '@xylem/api';
import { getRequestStatus } from './access-request-record.ts';
import type { AccessRequestRecord } from './access-request-record.ts';
import { findRuleOfRequest } from '../policy/temporary-rules.ts';
import type { RequestContext } from '../policy/temporary-rules.ts';

export type RequestAction = 'approve' | 'deny' | 'revoke';

/** The nodes that one agent offers. */
export interface OfferedNodes {
  readonly leaf: string;
  readonly nodes: readonly { readonly name: string; readonly ports: readonly number[] }[];
}

const MAX_LISTED = 10;
const MAX_REQUESTABLE_NODES = 500;

export function formatRequestTarget({ leaf, node, port }: Target): string {
  return port === 0 ? `${node}.${leaf}` : formatTarget({ leaf, node, port });
}

/**
 * Returns the actions that the user's role permits, regardless of the request's status. An empty list means that the
 * user may not see the request.
 */
export function listPermittedActions(
  request: AccessRequestRecord,
  user: string,
  { policy, groups, findUser }: RequestContext,
): readonly RequestAction[] {
  // Check for the requester first, so that no group or administrator role lets users approve their own requests. An
  // account created after the request belongs to a different person with the same name.
  if (request.user === user) return (findUser(user)?.createdAtMs ?? 0) > request.requestedAtMs ? [] : ['revoke'];
  const own = groups.get(user) ?? [];
  const rule = policy.rules.find(({ name }) => name === request.rule);
  if (rule && isRequestableRule(rule) && isApprover(policy, rule, user, own)) return ['approve', 'deny', 'revoke'];
  return isAdmin(policy, user, own) ? ['deny', 'revoke'] : [];
}

export function describeRequest(
  request: AccessRequestRecord,
  user: string,
  context: RequestContext,
): AccessRequestView {
  const rule = findRuleOfRequest(request, context);
  const approved = rule && buildApprovedRule(rule, request);
  const status = getRequestStatus(request, context.nowMs);
  const applies = (action: RequestAction): boolean => {
    if (action === 'revoke') return status === 'approved' || (status === 'pending' && user === request.user);
    return status === 'pending' && (action === 'deny' || rule !== undefined);
  };
  return {
    id: request.id,
    status: status === 'approved' && rule === undefined ? 'suspended' : status,
    user: request.user,
    target: formatRequestTarget(request),
    grants: approved?.targets.map(formatTargetPattern) ?? [],
    rule: request.rule,
    approvers: rule?.requestable.approvers.slice(0, MAX_LISTED).map(formatSubject) ?? [],
    duration: formatAccessDuration(request.durationMs),
    reason: request.reason,
    requestedAt: formatExpiry(request.requestedAtMs),
    expiresAt: formatExpiry(approved?.untilMs ?? request.untilMs),
    decidedBy: request.decidedBy ?? null,
    revokedBy: request.revokedBy ?? null,
    comment: request.comment ?? '',
    actions: listPermittedActions(request, user, context).filter(applies),
  };
}

/**
 * Returns the nodes with ports that the user can reach only through an access request. Calls `listAgents` only if
 * needed.
 */
export function listRequestableNodes(
  listAgents: () => readonly OfferedNodes[],
  user: string,
  { policy, groups, nowMs }: RequestContext,
): readonly RequestableNode[] {
  if (!policy.rules.some(isRequestableRule)) return [];
  const found = new Map<string, RequestableNode>();
  for (const { leaf, nodes } of listAgents()) {
    for (const { name: node, ports } of nodes) {
      const queries = ports
        .map((port) => ({ user, groups: groups.get(user) ?? [], leaf, node, port, nowMs, isListedNode: true }))
        .filter((query) => evaluatePolicy(policy, query).requestable !== undefined);
      if (queries.length === 0 || found.size === MAX_REQUESTABLE_NODES) continue;
      const rules = queries.flatMap((query) => findRequestableRules(policy, query));
      const maxDuration = formatAccessDuration(Math.max(...rules.map(({ requestable }) => requestable.maxDurationMs)));
      const name = `${node}.${leaf}`;
      found.set(name, { name, ports: queries.map(({ port }) => String(formatPort(port))), maxDuration });
    }
  }
  return [...found.values()];
}
