/** Decides which access requests a user may see, and which actions the user may take on them. */
import { formatPort, formatTarget, listFirst } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  formatAccessDuration,
  formatExpiry,
  formatSubject,
  formatTargetPattern,
  getRequestOfRule,
  isAdmin,
  isApprover,
  isRequestableRule,
  listRequestablePorts,
  listRequestableRules,
} from '@xylem/policy';
import { formatLabelSelector, formatLabels, getNodeLabels } from '@xylem/policy/labels';
import type { AccessRequestView, AccessSummary, RequestableNode, RequestableRuleView } from '@xylem/api';
import {
  getOriginalId,
  getRequestStatus,
  isRequestOpen,
  listRequestParts,
} from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import { listApprovals, listApprovedRules } from '../policy/temporary-rules.ts';
import type { RequestContext } from '../policy/temporary-rules.ts';
import { describeCoverage, listDistinct, listPrivileges, selectSitesOf } from './request-coverage.ts';
import type { ListAgents } from './request-coverage.ts';

export type RequestAction = 'approve' | 'deny' | 'revoke';

const MAX_LISTED = 10;
const MAX_NAMED_IN_SCOPE = 3;
const MAX_REQUESTABLE_NODES = 500;

export function formatRequestTarget({ leaf, node, port }: Target): string {
  return port === 0 ? `${node}.${leaf}` : formatTarget({ leaf, node, port });
}

/** Returns the nodes that a request names. */
export function listRequestTargets(request: AccessRequestRecord): string[] {
  return listRequestParts(request).flatMap(({ targets = [] }) => targets.map(formatRequestTarget));
}

export function listRuleNames(request: AccessRequestRecord): string[] {
  return listRequestParts(request).map(({ rule }) => rule);
}

/** Returns the requested labels, such as `env=prod,role=db`, or an empty string. */
export function formatRequestLabels(request: AccessRequestRecord): string {
  return formatLabelSelector(listRequestParts(request)[0]?.labels ?? []);
}

/** Summarizes a request's scope. A reader may see only this summary, so it must not understate the scope. */
export function formatRequestScope(request: AccessRequestRecord): string {
  const targets = listRequestTargets(request);
  const labels = formatRequestLabels(request);
  if (labels !== '') return `all nodes with ${labels}`;
  if (targets.length === 0) return `all nodes of rule ${listRuleNames(request).join(', ')}`;
  return listFirst(targets, MAX_NAMED_IN_SCOPE);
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
  const approves = listRuleNames(request).map((ruleName) => {
    const rule = policy.rules.find(({ name }) => name === ruleName);
    return rule !== undefined && isRequestableRule(rule) && isApprover(policy, rule, user, own);
  });
  // Only an approver of every rule may approve. The rules had the same approvers when the request was made, but the
  // policy may have changed since.
  if (approves.every(Boolean)) return ['approve', 'deny', 'revoke'];
  return approves.some(Boolean) || isAdmin(policy, user, own) ? ['deny', 'revoke'] : [];
}

/**
 * @param listAgents If given, the view of an open request includes its coverage. Computing that may scan every node.
 */
export function describeRequest(
  request: AccessRequestRecord,
  user: string,
  context: RequestContext,
  listAgents?: ListAgents,
): AccessRequestView {
  const approvals = listApprovals(request, context);
  const approved = approvals.flatMap(({ rules }) => rules);
  const status = getRequestStatus(request, context.nowMs);
  const applies = (action: RequestAction): boolean => {
    if (action === 'revoke') return status === 'approved' || (status === 'pending' && user === request.user);
    return status === 'pending' && (action === 'deny' || approved.length > 0);
  };
  const [targets, labels, originalId] = [
    listRequestTargets(request),
    formatRequestLabels(request),
    getOriginalId(request),
  ];
  const approvers = approvals.flatMap(({ source }) => source.requestable.approvers.map(formatSubject));
  const endMs = Math.max(0, ...approved.map(({ untilMs = 0 }) => untilMs));
  const hasCoverage = listAgents !== undefined && isRequestOpen(request, context.nowMs);
  return {
    id: request.id,
    status: status === 'approved' && approved.length === 0 ? 'suspended' : status,
    user: request.user,
    target: formatRequestScope(request),
    grants: [
      ...new Set(
        approved.flatMap(
          ({ apps, targets: own }) => apps?.map(({ host }) => `app ${host}`) ?? own.map(formatTargetPattern),
        ),
      ),
    ],
    rule: listRuleNames(request).join(', '),
    approvers: [...new Set(approvers)].slice(0, MAX_LISTED),
    duration: formatAccessDuration(request.durationMs),
    reason: request.reason,
    requestedAt: formatExpiry(request.requestedAtMs),
    expiresAt: formatExpiry(endMs || request.untilMs),
    decidedBy: request.decidedBy ?? null,
    revokedBy: request.revokedBy ?? null,
    comment: request.comment ?? '',
    actions: listPermittedActions(request, user, context).filter(applies),
    targets,
    labels,
    rules: listRuleNames(request),
    extends: originalId === request.id ? null : originalId,
    privileges: listPrivileges(approved, request.user),
    coverage: hasCoverage ? describeCoverage(request, approved, context, listAgents) : null,
  };
}

/** Describes the user's approved access, and the nodes that the user can still request. */
export function summarizeOwnAccess(
  requests: readonly AccessRequestRecord[],
  listAgents: ListAgents,
  user: string,
  context: RequestContext,
): Pick<AccessSummary, 'approved' | 'requestable'> {
  const own = requests.filter((request) => request.user === user).sort((a, b) => a.untilMs - b.untilMs);
  const rules = listApprovedRules(own, context);
  const inEffect = new Set(rules.map(getRequestOfRule));
  const latest = new Map(own.filter(({ id }) => inEffect.has(id)).map((request) => [getOriginalId(request), request]));
  const policy = { ...context.policy, rules: [...context.policy.rules, ...rules] };
  return {
    approved: [...latest.values()]
      .map((request) => describeRequest(request, user, context))
      .map(({ id, target, expiresAt }) => ({ id, target, expiresAt })),
    requestable: listRequestableNodes(listAgents, user, rules.length === 0 ? context : { ...context, policy }),
  };
}

/** Describes the rules that the user may request. */
export function describeRequestableRules(
  user: string,
  { policy, groups, nowMs }: RequestContext,
): readonly RequestableRuleView[] {
  const rules = listRequestableRules(policy, { user, groups: groups.get(user) ?? [], nowMs });
  return rules.slice(0, MAX_REQUESTABLE_NODES).map(({ name, labels = [], requestable }) => ({
    name,
    labels: formatLabelSelector(labels),
    approvers: requestable.approvers.slice(0, MAX_LISTED).map(formatSubject),
    maxDuration: formatAccessDuration(requestable.maxDurationMs),
  }));
}

/** Returns the nodes on which an approval would give the user additional access. Calls `listAgents` only if needed. */
export function listRequestableNodes(
  listAgents: ListAgents,
  user: string,
  { policy, groups, nowMs }: RequestContext,
): readonly RequestableNode[] {
  const requestableRules = listRequestableRules(policy, { user, groups: groups.get(user) ?? [], nowMs });
  if (requestableRules.length === 0) return [];
  const found = new Map<string, RequestableNode>();
  for (const { leaf, nodes } of listAgents(selectSitesOf(policy, requestableRules))) {
    if (found.size === MAX_REQUESTABLE_NODES) break;
    for (const offered of nodes) {
      const { name: node, databaseProtocol } = offered;
      const host = { leaf, node, isListedNode: true, isDatabase: databaseProtocol !== undefined };
      const ports = listRequestablePorts(policy, { user, groups: groups.get(user) ?? [], ...host, nowMs }, offered);
      if (ports.length === 0 || found.size === MAX_REQUESTABLE_NODES) continue;
      const rules = ports.flatMap((each) => each.rules);
      const maxDuration = formatAccessDuration(Math.max(...rules.map(({ requestable }) => requestable.maxDurationMs)));
      const name = `${node}.${leaf}`;
      const formatted = ports.map(({ port }) => String(formatPort(port)));
      const labels = formatLabels(getNodeLabels(policy.siteLabels?.get(leaf), node));
      found.set(name, {
        name,
        ports: formatted,
        maxDuration,
        rules: listDistinct(rules.map((rule) => rule.name)),
        labels,
        privileges: listDistinct(ports.flatMap(({ privileges }) => privileges)),
      });
    }
  }
  return [...found.values()];
}
