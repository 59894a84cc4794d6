import { formatLabels } from '../labels/labels.ts';
import { formatLabelSelector } from '../labels/selector.ts';
import { getNodeLabels } from '../labels/site-labels.ts';
import { isDatabaseRule } from './databases.ts';
import { formatAccessDuration, formatExpiry, hasRuleExpired } from './expiry.ts';
import { isClusterTarget } from './kubernetes.ts';
import { matchesTargetHost } from './networks.ts';
import { matchesPattern } from './pattern.ts';
import {
  formatTarget,
  formatPort,
  isNetworkHost,
  isNetworkPattern,
  isPort,
  isUdp,
  explain,
  formatExplanation,
  suggest,
  quoteShellWord,
} from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { SSH_PORT, includesPort, formatPortSpec } from './ports.ts';
import { matchesSubject, matchesOnlyUnconfirmed } from './principals.ts';
import type { Principals } from './principals.ts';
import { isExclusiveRule } from './reservations.ts';
import { subjectKey } from './rule-index.ts';
import { formatDatabaseSealDenial, formatSealDenial } from './sealing.ts';
import type { Policy, PolicyQuery, RequestableRule, Rule, TargetPattern, PolicyDecision } from './types.ts';
import { matchesApp } from './apps.ts';

/**
 * Describes how to open a recorded session. It omits the root proxy's address, because agents also send this text and
 * do not know that address.
 */
function describeRecordedAccess(
  query: Pick<PolicyQuery, 'node' | 'leaf' | 'port' | 'isDatabase' | 'isCluster'>,
): string {
  const { node, leaf, port } = query;
  const name = `${node}.${leaf}`;
  const exempt = 'ask an administrator to take this port out of the rule';
  if (query.isDatabase === true) return `use xylem db connect ${name}`;
  if (isClusterTarget(query)) return 'use kubectl with a context from xylem kubeconfig';
  if (isUdp(port)) return exempt;
  const needsPort = port !== SSH_PORT && isPort(port);
  const [destination, user] = needsPort ? [`-p ${port} ${name}`, `${name}:${port}`] : [name, name];
  const ssh = `use xylem ssh ${destination}, the web terminal, or ssh to the root proxy's address and port as the user ${user}`;
  return needsPort ? `${exempt}, or for an SSH server ${ssh}` : ssh;
}

/** Maximum number of list items in a reason, which must fit on one line. */
const MAX_LISTED_ITEMS = 4;
const SUGGESTED_DURATION_MS = 3_600_000;
/** Why the registry puts a user into a rule's `unconfirmed:` group. Some providers omit the claim for a user without groups. */
const UNCONFIRMED_CAUSE =
  'because your single sign-on has expired or had no groups claim; sign on again, and if you are in no group at the provider, ask to be added to one';

/** Names the app that a dial is for, or else its node and port. */
function formatDialTarget(query: Pick<PolicyQuery, 'leaf' | 'node' | 'port' | 'app'>): string {
  return query.app ?? formatTarget(query);
}

/** Explains an allowed dial, such as `rule databases allows group:dba to reach db-1.berlin:5432`. */
export function explainAllow(
  rule: Rule,
  recording: Rule | undefined,
  principals: Principals,
  query: PolicyQuery,
): string {
  const allowed = `rule ${rule.name} allows ${subjectText(rule, principals)} to reach ${formatDialTarget(query)}${formatSelection(rule)}${formatUntil(rule)}`;
  if (recording === undefined) return allowed;
  if (query.isDatabase === true) return `${allowed}, and rule ${recording.name} records statements`;
  if (isClusterTarget(query)) return `${allowed}, and rule ${recording.name} records kubectl exec and attach`;
  return `${allowed}, but rule ${recording.name} requires a recorded session: ${describeRecordedAccess(query)}`;
}

/** Explains a denial by naming the deny rule and any allow rule that it overrides. */
export function explainDeny(
  rule: Rule,
  allowing: Rule | undefined,
  principals: Principals,
  query: PolicyQuery,
): string {
  const [app] = rule.reservedFor ?? [];
  const denied = app
    ? `${formatReservation(formatTarget(query), subjectText(rule, principals), rule.name, app.host)}${formatUntil(rule)}`
    : `rule ${rule.name} denies ${subjectText(rule, principals)} access to ${formatDialTarget(query)}${formatSelection(rule)}${formatUntil(rule)}`;
  if (matchesOnlyUnconfirmed(rule, principals)) return `${denied}, ${UNCONFIRMED_CAUSE}`;
  return allowing === undefined ? denied : `${denied}; it overrides rule ${allowing.name}, which allows it`;
}

/** Explains why `rule` closes the upstream of the app at `host` to `who`. */
export function formatReservation(target: string, who: string, rule: string, host: string): string {
  return isExclusiveRule(rule)
    ? `${target} is closed to direct connections, because the app ${host} is exclusive`
    : `rule ${rule} closes ${target} to direct connections by ${who}, because an app rule with deny or mfa restricts ${host} there`;
}

/** If an app rule gives the user another way to the same port, returns its limit as the reason for the denial. */
export function explainAppOnly(rules: readonly Rule[], principals: Principals, query: PolicyQuery): string | undefined {
  for (const rule of rules) {
    const app = rule.apps?.find((each) => formatTarget(each) === formatTarget(query));
    if (app && rule.effect === 'allow' && rule.subjects.some((subject) => matchesSubject(subject, principals)))
      return `rule ${rule.name} allows ${subjectText(rule, principals)} only the app ${app.host}, not ${formatDialTarget(query)}`;
  }
  return undefined;
}

function formatSelection({ labels }: Rule): string {
  return labels === undefined ? '' : ` (selected by ${formatLabelSelector(labels)})`;
}

/** If an allow rule matches except for the node's labels, returns that as the reason for the denial. */
export function explainMissingLabels(policy: Policy, principals: Principals, query: PolicyQuery): string | undefined {
  const [rule] = policy.rules
    .filter((each) => each.effect === 'allow' && each.labels !== undefined && !hasRuleExpired(each, query.nowMs))
    .filter((each) => scorePartialMatch(each, principals, query)?.score === FULL_MATCH)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  if (rule === undefined) return undefined;
  const labels = formatLabels(getNodeLabels(policy.siteLabels?.get(query.leaf), query.node));
  const has = labels.length === 0 ? 'no trusted labels' : listed(labels, ',');
  return `rule ${rule.name} applies to ${subjectText(rule, principals)} only on nodes with ${formatLabelSelector(rule.labels ?? [])}, but ${query.node}.${query.leaf} has ${has}`;
}

/**
 * If an allow rule matches except for the kind of node (database or not), returns that as the reason for the denial.
 */
export function explainOtherNodeKind(
  rules: readonly Rule[],
  principals: Principals,
  query: PolicyQuery,
): string | undefined {
  const isDatabase = query.isDatabase === true;
  const other = { ...query, isDatabase: !isDatabase };
  const matching = rules.filter((rule) => rule.effect === 'allow' && !hasRuleExpired(rule, query.nowMs));
  // If a rule allows other ports of this node, defer to `explainClosestRule`, which gives the better explanation.
  if (matching.some((rule) => scorePartialMatch(rule, principals, query)?.score === FULL_MATCH - 1)) return undefined;
  const [name] = matching
    .flatMap((rule) => (scorePartialMatch(rule, principals, other)?.score === FULL_MATCH ? rule.name : []))
    .sort();
  if (name === undefined) return undefined;
  const node = `${query.node}.${query.leaf}`;
  return isDatabase
    ? `${node} is a database, so access requires a rule with databaseRoles, and rule ${name} has none`
    : `rule ${name} has databaseRoles and so grants only databases, but no agent offers ${node} as a database`;
}

function formatUntil({ untilMs }: Rule): string {
  return untilMs === undefined ? '' : ` until ${formatExpiry(untilMs)}`;
}

/** If a matching allow rule requires a request or has expired, returns that as the reason for the denial. */
export function explainInactiveRule(
  requestable: RequestableRule | undefined,
  rules: readonly Rule[],
  principals: Principals,
  query: PolicyQuery,
): string | undefined {
  if (requestable !== undefined) {
    const { approvers, maxDurationMs } = requestable.requestable;
    const terms = `for up to ${formatAccessDuration(maxDurationMs)}, with approval from ${listed(approvers.map(subjectKey))}`;
    return `rule ${requestable.name} lets ${subjectText(requestable, principals)} request ${formatDialTarget(query)} ${terms}`;
  }
  const expired = rules.filter(
    (rule) => rule.effect === 'allow' && scorePartialMatch(rule, principals, query)?.score === FULL_MATCH,
  );
  const [last] = expired.sort((a, b) => (b.untilMs ?? 0) - (a.untilMs ?? 0) || (a.name < b.name ? -1 : 1));
  if (last === undefined) return undefined;
  return `rule ${last.name} has expired: it allowed ${subjectText(last, principals)} to reach ${formatDialTarget(query)}${formatUntil(last)}`;
}

/** Explains a denial when no rule comes close to matching. */
export function explainNoMatch(rules: readonly Rule[], principals: Principals, query: PolicyQuery): string {
  if (!rules.some((rule) => rule.effect === 'allow')) return 'the policy has no allow rules, so all access is denied';
  return `no rule allows ${formatUser(principals)} to reach ${formatDialTarget(query)}`;
}

/** The score of a rule that matches the user, the leaf cluster, the node and the port. */
const FULL_MATCH = 8;

/** A partial match of an allow rule. */
interface PartialMatch {
  readonly rule: Rule;
  readonly who: boolean;
  readonly leaf: boolean;
  readonly node: boolean;
  readonly score: number;
}

/**
 * Explains a denial by naming the closest allow rule, which must match two of the subject, the leaf cluster and the
 * target. The rule with the highest score is chosen, and ties are broken by rule name. Returns undefined if there is no
 * such rule.
 */
export function explainClosestRule(
  rules: readonly Rule[],
  principals: Principals,
  query: PolicyQuery,
): string | undefined {
  let nearest: PartialMatch | undefined;
  for (const rule of rules) {
    if (rule.effect !== 'allow' || isDatabaseRule(rule) !== (query.isDatabase === true)) continue;
    const miss = scorePartialMatch(rule, principals, query);
    if (miss === undefined) continue;
    const nearer = nearest === undefined || miss.score > nearest.score;
    if (nearer || (miss.score === nearest?.score && rule.name < nearest.rule.name)) nearest = miss;
  }
  return nearest === undefined ? undefined : formatPartialMatch(nearest, principals, query);
}

function scorePartialMatch(rule: Rule, principals: Principals, query: PolicyQuery): PartialMatch | undefined {
  const isApp = matchesApp(rule, query);
  if (rule.apps !== undefined && !isApp) return undefined;
  const who = rule.subjects.some((subject) => matchesSubject(subject, principals));
  const leaf = rule.leaves.some((pattern) => matchesPattern(pattern, query.leaf));
  const targets = rule.targets.filter((target) => matchesTargetHost(rule, target.node, query));
  const node = isApp || targets.length > 0;
  const port = isApp || targets.some((target) => includesPort(target, query.port));
  if ([who, leaf, port].filter(Boolean).length < 2) return undefined;
  // A rule that matches the user is more helpful than one that matches only the node.
  return { rule, who, leaf, node, score: (who ? 4 : 0) + (leaf ? 2 : 0) + (node ? 1 : 0) + (port ? 1 : 0) };
}

function formatPartialMatch(miss: PartialMatch, principals: Principals, query: PolicyQuery): string {
  const { rule } = miss;
  const allows = `rule ${rule.name} allows`;
  if (!miss.who) {
    const subjects = listed(rule.subjects.map(subjectKey));
    return `${allows} ${formatDialTarget(query)}, but only to ${subjects}, not to ${formatUser(principals)}`;
  }
  const who = subjectText(rule, principals);
  if (!miss.leaf) {
    return `${allows} ${who} to reach ${query.node}:${formatPort(query.port)}, but only in ${listed(rule.leaves)}, not in ${query.leaf}`;
  }
  const onLeaf = `${allows} ${who} on ${query.leaf}, but only`;
  if (!miss.node) {
    const isNodeRule = isNetworkHost(query.node) && !rule.targets.some(({ node }) => isNetworkPattern(node));
    const hint =
      isNodeRule && query.isListedNode !== true
        ? '; to allow an address or DNS name, list it under "networks" in the rule'
        : '';
    return `${onLeaf} ${hint === '' ? '' : 'the nodes '}${listed(rule.targets.map(targetName))}, not ${query.node}${hint}`;
  }
  const near = rule.targets.filter((target) => matchesTargetHost(rule, target.node, query)).map(portsName);
  return `${onLeaf} ${listed(near)}, not port ${formatPort(query.port)}`;
}

/** Returns the rule's most specific subject that matches: the user, then a group, then everyone. */
function subjectText(rule: Rule, principals: Principals): string {
  const names = rule.subjects.filter((subject) => matchesSubject(subject, principals)).map(subjectKey);
  const rank = (name: string): number => (name.startsWith('user:') ? 0 : name.startsWith('group:') ? 1 : 2);
  const [first] = names.sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
  return first ?? formatUser(principals);
}

function formatUser(principals: Principals): string {
  const groups = [...principals.groups].sort();
  return groups.length === 0 ? principals.user : `${principals.user} (${listed(groups)})`;
}

function targetName(target: TargetPattern): string {
  return target.ports === undefined ? target.node : `${target.node}:${listed(target.ports.map(formatPortSpec), ',')}`;
}

function portsName(target: TargetPattern): string {
  const ports = (target.ports ?? []).map(formatPortSpec);
  const isSingle = ports.length === 1 && typeof target.ports?.[0] === 'number';
  return `port${isSingle ? '' : 's'} ${listed(ports)} of ${target.node}`;
}

function listed(items: readonly string[], separator = ', '): string {
  if (items.length <= MAX_LISTED_ITEMS) return items.join(separator);
  return `${items.slice(0, MAX_LISTED_ITEMS).join(separator)} and ${items.length - MAX_LISTED_ITEMS} more`;
}

/**
 * Whether a decision permits a connection.
 *
 * @param isRecorded Whether the connection is a session that a root proxy or the agent records.
 * @param isSealed Whether the connection is on a sealed lane.
 */
export function permitsConnection(
  { allowed, recordedBy, sealedBy }: PolicyDecision,
  isRecorded: boolean,
  isSealed = false,
): boolean {
  return allowed && (isRecorded || recordedBy === undefined) && (isSealed || sealedBy === undefined);
}

type DeniedQuery = Pick<PolicyQuery, 'user' | 'leaf' | 'node' | 'port' | 'isDatabase' | 'app'>;

/**
 * Returns the denial message for the user: the deny rule, if any, and the remedy. It reveals neither what others may
 * access nor whether the node exists. `PolicyDecision.reason` has those details, for administrators.
 */
export function formatDenial(decision: Omit<PolicyDecision, 'reason'>, query: DeniedQuery): string {
  return formatExplanation(explainDenial(decision, query));
}

/** Like `formatDenial`, as fields. */
export function explainDenial(decision: Omit<PolicyDecision, 'reason'>, query: DeniedQuery): Explanation {
  const { allowed, requestable } = decision;
  const { user } = query;
  // Recording, sealing and a request under a port rule concern the port, even if the dial is for an app.
  const target = allowed || (requestable && !requestable.apps) ? formatTarget(query) : formatDialTarget(query);
  const byRule = formatRuleDenial(decision, query, target);
  if (byRule !== undefined) return explain(byRule);
  if (requestable !== undefined) {
    const duration = formatAccessDuration(Math.min(SUGGESTED_DURATION_MS, requestable.requestable.maxDurationMs));
    return explain(
      `${target} requires approval (rule ${requestable.name} of the policy)`,
      suggest('request-access', `${quoteShellWord(target)} --for ${duration} --reason "..."`),
    );
  }
  const lead = 'ask an administrator, who can';
  return explain(
    `no rule of the policy allows ${target} to ${user}`,
    suggest(
      'check-access',
      `${user} ${target}`,
      lead,
      `${lead} run "xylem policy check ${user} ${target}" for details`,
    ),
  );
}

/** Returns the message if a rule denies the connection, or sets a condition that the connection does not meet. */
function formatRuleDenial(
  { allowed, rule, recordedBy, sealedBy, reservedFor, isUnconfirmed }: Omit<PolicyDecision, 'reason'>,
  query: DeniedQuery,
  target: string,
): string | undefined {
  const { user } = query;
  if (isUnconfirmed === true) return `rule ${rule} of the policy denies ${target} to ${user}, ${UNCONFIRMED_CAUSE}`;
  if (reservedFor !== undefined)
    return `${formatReservation(target, user, rule ?? '', reservedFor)}; open an app by its host name instead`;
  if (sealedBy !== undefined && query.isDatabase === true) {
    if (recordedBy === undefined) return formatDatabaseSealDenial(query);
    return `rule ${recordedBy} of the policy requires recording on ${target}${sealedBy === rule ? ', and this connection is not recorded; connect again' : ` and rule ${sealedBy} requires end-to-end encryption; ask an administrator to set recordings.recipients in the policy`}`;
  }
  if (sealedBy !== undefined && recordedBy !== undefined)
    return `rule ${recordedBy} of the policy requires recording on ${target} and rule ${sealedBy} requires end-to-end encryption; only xylem ssh and kubectl can do both, and only if the policy sets recordings.recipients`;
  if (sealedBy !== undefined) return formatSealDenial(target, sealedBy);
  if (allowed && recordedBy !== undefined)
    return `sessions on ${target} are recorded (rule ${recordedBy} of the policy), and this connection cannot be recorded: ${describeRecordedAccess(query)}`;
  if (rule !== undefined)
    return `rule ${rule} of the policy denies ${target} to ${user}; an administrator can change the rule`;
  return undefined;
}
