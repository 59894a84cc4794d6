/** Determines which of the known nodes an approval would cover, so that the approver can see them. */
import type { RequestCoverage } from '@xylem/api';
import type { Target } from '@xylem/base';
import {
  describeDatabaseRoles,
  findLeafRules,
  findRequestableRules,
  isDatabaseRule,
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  formatAccessDuration,
  inferHostKind,
  listRuleApps,
  toAppHost,
} from '@xylem/policy';
import type { Policy, PolicyDecision, PolicyQuery, RequestableRule, Rule } from '@xylem/policy';
import type { RequestContext } from '../policy/temporary-rules.ts';
import { listRequestParts } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import type { OfferedNodes } from '../../machines/inventory/inventory-listing.ts';

/** Lists the agents of the leaf clusters that `isWanted` selects. Rejecting a leaf cluster is far cheaper than listing it. */
export type ListAgents = (isWanted: (leaf: string) => boolean) => Iterable<OfferedNodes>;

const MAX_EXAMPLES = 20;

type OfferedNode = Target & { readonly isDatabase: boolean };

/** Returns a function that tells whether one of the rules applies to any node of a leaf cluster. */
export function selectSitesOf(policy: Policy, rules: readonly Rule[]): (leaf: string) => boolean {
  const only = { ...policy, rules };
  return (leaf) => findLeafRules(only, leaf).length > 0;
}

/**
 * Returns the offered nodes, deduplicated across agents and with `port` set to 0. A name appears twice if it is offered
 * both as a database and as an ordinary node.
 */
export function listOfferedNodes(listAgents: ListAgents, isWanted: (leaf: string) => boolean): readonly OfferedNode[] {
  const nodes = new Map<string, OfferedNode>();
  for (const { leaf, nodes: offered } of listAgents(isWanted))
    for (const { name: node, databaseProtocol } of offered) {
      const isDatabase = databaseProtocol !== undefined;
      nodes.set(`${node}.${leaf} ${isDatabase}`, { leaf, node, port: 0, isDatabase });
    }
  return [...nodes.values()];
}

/**
 * Returns the rules under which a named app or node can be requested. A node that no agent offers is checked both as a
 * database and as an ordinary node.
 */
export function findRulesForNamedNode(
  policy: Policy,
  query: PolicyQuery,
  offered: readonly OfferedNode[],
): readonly RequestableRule[] {
  const forApp = findRequestableRules(policy, toAppQuery(policy, query)).filter(({ apps }) => apps !== undefined);
  if (forApp.length > 0) return forApp;
  const kinds = offered.flatMap(({ leaf, node, isDatabase }) =>
    leaf === query.leaf && node === query.node ? isDatabase : [],
  );
  return (kinds.length > 0 ? kinds : [false, true]).flatMap((isDatabase) =>
    findRequestableRules(policy, inferHostKind(policy, { ...query, isDatabase })),
  );
}

/** Returns the query for the app whose host name was parsed as the query's target. */
function toAppQuery({ apps }: Policy, query: PolicyQuery): PolicyQuery {
  const app = toAppHost(query);
  return { ...query, ...apps?.get(app ?? ''), app };
}

/**
 * Returns a policy query for each node that a request names. A node counts as a database if its rule is a database
 * rule.
 */
export function listNamedQueries(
  policy: Policy,
  request: AccessRequestRecord,
  requester: Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>,
): readonly PolicyQuery[] {
  return listRequestParts(request).flatMap(({ rule: name, targets = [] }) => {
    const rule = policy.rules.find((each) => each.name === name);
    if (rule?.apps !== undefined) return targets.map((target) => toAppQuery(policy, { ...requester, ...target }));
    const isDatabase = rule !== undefined && isDatabaseRule(rule);
    return targets.map((target) => inferHostKind(policy, { ...requester, ...target, isDatabase }));
  });
}

/** Returns a function that decides a dial as if the approved rules were the only ones that allow anything. */
export function decideIfApproved(
  { policy, findReservation }: RequestContext,
  approved: readonly Rule[],
): (query: PolicyQuery) => Pick<PolicyDecision, 'allowed' | 'rule'> {
  const ifApproved = { ...policy, rules: [...policy.rules.filter(({ effect }) => effect === 'deny'), ...approved] };
  return (query) => {
    if (query.port === 0) return evaluatePolicyForAnyPort(ifApproved, query);
    const closing = findReservation?.(query);
    return closing === undefined ? evaluatePolicy(ifApproved, query) : { allowed: false, rule: closing.name };
  };
}

export function describeCoverage(
  request: AccessRequestRecord,
  approved: readonly Rule[],
  context: RequestContext,
  listAgents: ListAgents,
): RequestCoverage {
  const { policy, groups, nowMs } = context;
  const { user } = request;
  const requester = { user, groups: groups.get(user) ?? [], nowMs };
  const apps = approved
    .flatMap(listRuleApps)
    .map(({ host, ...upstream }) => ({ ...requester, ...upstream, app: host }));
  const named = [...listNamedQueries(policy, request, requester), ...apps];
  const queries: readonly PolicyQuery[] =
    named.length > 0
      ? named
      : listOfferedNodes(listAgents, selectSitesOf(policy, approved)).map((target) => ({
          ...requester,
          ...target,
          isListedNode: true,
        }));
  const decide = decideIfApproved(context, approved);
  const covered = queries.filter((query) => decide(query).allowed);
  const names = listDistinct(covered.map(({ node, leaf, app }) => app ?? `${node}.${leaf}`));
  const logins = approved.flatMap((rule) =>
    (rule.kubernetesGroups ?? rule.databaseRoles) === undefined ? (rule.logins ?? '{user}') : [],
  );
  const mfaMs = Math.max(0, ...approved.map((rule) => rule.mfaMs ?? Infinity));
  return {
    nodeCount: names.length,
    siteCount: new Set(covered.map(({ leaf }) => leaf)).size,
    examples: names.slice(0, MAX_EXAMPLES),
    accounts: listDistinct(logins.map((login) => (login === '{user}' ? user : login))),
    kubernetesGroups: listDistinct(approved.flatMap(({ kubernetesGroups = [] }) => kubernetesGroups)),
    databaseRoles: [...describeDatabaseRoles(approved)],
    mfa: mfaMs > 0 && mfaMs < Infinity ? formatAccessDuration(mfaMs) : '',
  };
}

/** Returns the SSH accounts, Kubernetes groups and database roles that the rules name. */
export function listPrivileges(approved: readonly Rule[], user: string): string[] {
  const names = approved.flatMap(({ kubernetesGroups, logins = [] }) => kubernetesGroups ?? logins);
  return [...listDistinct(names.map((name) => (name === '{user}' ? user : name))), ...describeDatabaseRoles(approved)];
}

export function listDistinct(texts: readonly string[]): string[] {
  return [...new Set(texts)].sort();
}
