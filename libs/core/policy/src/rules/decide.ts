import { formatTarget, isNetworkHost, isNetworkPattern } from '@xylem/base';
import { formatDatabaseRole, listGrantedRoles } from './databases.ts';
import type { GrantedRole } from './databases.ts';
import { formatAccessDuration, formatExpiry, hasRuleExpired } from './expiry.ts';
import { isClusterTarget } from './kubernetes.ts';
import { matchesRuleLabels } from './label-rules.ts';
import { stricterMfa } from './mfa.ts';
import { matchesTargetHost } from './networks.ts';
import { matchesPattern } from './pattern.ts';
import { coversPort, firstPortOutside, includesPort } from './ports.ts';
import { isAdmin, matchesSubject, resolvePrincipals, matchesOnlyUnconfirmed } from './principals.ts';
import type { Principals } from './principals.ts';
import {
  explainAllow,
  explainAppOnly,
  explainDeny,
  explainClosestRule,
  explainNoMatch,
  explainOtherNodeKind,
  explainInactiveRule,
  explainMissingLabels,
} from './explain.ts';
import { findRequestableRules } from './requests.ts';
import { findCandidateRules } from './rule-index.ts';
import { findShareDomain, isShareSite, toShareKeyLocation } from './shares.ts';
import type {
  MfaRequirement,
  PolicyDecision,
  PolicyQuery,
  Policy,
  PortSpec,
  Rule,
  TargetPattern,
  PublishLocation,
} from './types.ts';
import { matchesApp } from './apps.ts';
import { resolveAppKey } from './wildcards.ts';

const TCP_PORTS = [{ from: 1, to: 65_535 }];
/** Placeholder in a rule's `logins` for the requesting user's name. */
export const OWN_NAME = '{user}';

/**
 * Decides whether a dial is allowed. Deny rules take precedence over allow rules, and the default is to deny. Rule
 * order is irrelevant. If several allow rules match, the decision names the one that expires last; ties are broken by
 * rule name.
 *
 * The function is pure. It examines only the rules indexed under the leaf cluster or under the user, whichever are
 * fewer. The reason may need all rules, so it is computed lazily.
 */
export function evaluatePolicy(policy: Policy, query: PolicyQuery): PolicyDecision {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  let denying: Rule | undefined;
  let reserving: Rule | undefined;
  let allowing: Rule | undefined;
  let recording: Rule | undefined;
  let sealing: Rule | undefined;
  let mfa: MfaRequirement | undefined;
  for (const rule of findCandidateRules(policy, principals, query.leaf)) {
    if (!matchesUserAndLeaf(rule, principals, query) || !matchesTarget(rule, query)) continue;
    if (rule.reservedFor !== undefined) reserving = firstByName(reserving, rule);
    else if (rule.effect === 'deny') denying = firstByName(denying, rule);
    else if (rule.effect === 'allow') allowing = lastToExpire(allowing, rule);
    else if (rule.effect === 'seal') sealing = firstByName(sealing, rule);
    else recording = firstByName(recording, rule);
    mfa = stricterMfa(mfa, rule);
  }
  // A user who could not have the port anyway is not told that an app is there.
  if (reserving && (allowing ?? findRequestableRules(policy, query)[0])) denying ??= reserving;
  // Kubernetes and database connections always require a sealed lane. The agent runs their requests as the user, so a
  // root proxy must not be able to inject any.
  if (isClusterTarget(query) || query.isDatabase === true) sealing ??= allowing;
  return buildDecision(policy, principals, query, { denying, allowing, recording, sealing }, mfa);
}

/**
 * Like `evaluatePolicy`, for a node whose port is not yet known: allows the dial if any port would be allowed. It costs
 * about one evaluation, however many ports the policy lists.
 */
export function evaluatePolicyForAnyPort(policy: Policy, asked: Omit<PolicyQuery, 'port'>): PolicyDecision {
  const query = { ...asked, isCluster: isClusterTarget(asked) };
  const principals = resolvePrincipals(policy, query.user, query.groups);
  const rules = findCandidateRules(policy, principals, query.leaf).filter((rule) =>
    matchesUserAndLeaf(rule, principals, query),
  );
  const denied = collectPorts(rules, 'deny', query);
  const allowed = collectPorts(rules, 'allow', query);
  const port = denied === 'every' ? undefined : firstPortOutside(allowed === 'every' ? TCP_PORTS : allowed, denied);
  // If no port is allowed, test an unlisted one, so that a deny rule is reported only if it covers every port.
  const listed = [denied, allowed].flatMap((ports) => (ports === 'every' ? [] : ports));
  const decision = evaluatePolicy(policy, { ...query, port: port ?? firstPortOutside(TCP_PORTS, listed) ?? 1 });
  if (decision.allowed || decision.rule !== undefined) return decision;
  const [requestable] = findRequestableRules(policy, { ...query, port: 0 });
  return requestable === undefined ? decision : Object.assign(decision, { requestable });
}

/**
 * Returns the SSH login names granted by all rules that allow the dial, or none if the dial is denied. The logins from
 * the user's record come first, then the user's name, then the rest. The first entry is the default.
 *
 * @param userLogins Logins from the user's record. They apply only where a rule grants `{user}`.
 */
export function allowedSshLogins(
  policy: Policy,
  query: PolicyQuery,
  userLogins: readonly string[] = [],
): readonly string[] {
  const mayBeSsh = !isClusterTarget(query) && query.isDatabase !== true && query.app === undefined;
  if (!mayBeSsh || !evaluatePolicy(policy, query).allowed) return [];
  const own = [...userLogins, query.user];
  const logins = listMatchingRules(policy, query)
    .filter((rule) => rule.effect === 'allow')
    .flatMap((rule) => rule.logins ?? [OWN_NAME])
    .flatMap((login) => (login === OWN_NAME ? own : [login]));
  const rank = (login: string): number => (own.includes(login) ? own.indexOf(login) : own.length);
  return [...new Set(logins)].sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
}

/** Returns the database roles granted by all rules that allow the dial, or none if the dial is denied. */
export function allowedDatabaseRoles(policy: Policy, query: PolicyQuery): readonly GrantedRole[] {
  return evaluatePolicy(policy, query).allowed ? listGrantedRoles(listMatchingRules(policy, query)) : [];
}

/** Returns the active rules that match the user and the leaf cluster, whatever their targets are. */
export function listUserRules(policy: Policy, query: Omit<PolicyQuery, 'node' | 'port'>): readonly Rule[] {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  return findCandidateRules(policy, principals, query.leaf).filter((rule) =>
    matchesUserAndLeaf(rule, principals, query),
  );
}

export function listMatchingRules(policy: Policy, query: PolicyQuery): readonly Rule[] {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  return findCandidateRules(policy, principals, query.leaf)
    .filter((rule) => matchesUserAndLeaf(rule, principals, query))
    .filter((rule) => matchesTarget(rule, query));
}

/**
 * Returns a deny, record or seal rule that matches the user and the node's port, whether or not a rule allows that
 * port. If `port` is `any`, a rule for any port of the node matches. A rule that closes an app's upstream comes first.
 */
export function findRestrictingRule(
  policy: Policy,
  query: Omit<PolicyQuery, 'port'>,
  port: number | 'any',
): Rule | undefined {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  const matching = findCandidateRules(policy, principals, query.leaf)
    .filter((rule) => rule.effect !== 'allow' && matchesUserAndLeaf(rule, principals, query))
    .filter((rule) =>
      port === 'any' ? matchingTargets(rule, query).length > 0 : matchesTarget(rule, { ...query, port }),
    );
  return matching.find(({ reservedFor }) => reservedFor) ?? matching[0];
}

/** Returns the strictest `mfa` of the rules that match the user and the node's port. `any` matches every port. */
export function findMfaRequirement(
  policy: Policy,
  query: Omit<PolicyQuery, 'port'>,
  port: number | 'any',
): MfaRequirement | undefined {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  return findCandidateRules(policy, principals, query.leaf)
    .filter((rule) => rule.mfaMs !== undefined && matchesUserAndLeaf(rule, principals, query))
    .filter((rule) => matchingTargets(rule, query).some((target) => port === 'any' || includesPort(target, port)))
    .reduce<MfaRequirement | undefined>((found, rule) => stricterMfa(found, rule), undefined);
}

/**
 * Returns a seal rule that matches the user and might match the target. Only agents know addresses, so this assumes
 * that a network rule may cover any node, and that any rule may cover a network host. Port 0 matches any port.
 * Databases always require sealing, so for a database without a seal rule, returns its allow rule.
 */
export function findSealRule(policy: Policy, query: PolicyQuery): Rule | undefined {
  const isHost = query.isListedNode !== true && isNetworkHost(query.node);
  const mayMatch = (rule: Rule, target: TargetPattern): boolean => {
    // Ignore ports when comparing a node with a network, because a node's port may map to any port of its address.
    if (isHost !== isNetworkPattern(target.node)) return true;
    return (
      (isHost || matchesTargetHost(rule, target.node, query)) && (query.port === 0 || includesPort(target, query.port))
    );
  };
  const rules = listUserRules(policy, query);
  const sealing = rules.find((rule) => rule.effect === 'seal' && rule.targets.some((target) => mayMatch(rule, target)));
  const findAllowing = (asked: PolicyQuery): Rule | undefined =>
    rules.find(
      (rule) =>
        rule.effect === 'allow' &&
        (asked.port === 0 ? matchingTargets(rule, asked).length > 0 : matchesTarget(rule, asked)),
    );
  // `isDatabase` is reported by root proxies, so do not rely on it alone: if only a database rule allows the node,
  // treat the node as a database.
  const mayBeUnsealed = query.isDatabase !== true && findAllowing(query) !== undefined;
  return sealing ?? (mayBeUnsealed ? undefined : findAllowing({ ...query, isDatabase: true }));
}

function buildDecision(
  policy: Policy,
  principals: Principals,
  query: PolicyQuery,
  {
    denying,
    allowing,
    recording,
    sealing,
  }: Readonly<Record<'denying' | 'allowing' | 'recording' | 'sealing', Rule | undefined>>,
  mfa: MfaRequirement | undefined,
): PolicyDecision {
  if (denying !== undefined) {
    return {
      allowed: false,
      rule: denying.name,
      ...(denying.reservedFor && { reservedFor: denying.reservedFor[0]?.host }),
      ...(matchesOnlyUnconfirmed(denying, principals) && { isUnconfirmed: true }),
      recordedBy: undefined,
      get reason() {
        return explainDeny(denying, allowing, principals, query);
      },
    };
  }
  if (allowing !== undefined) {
    return {
      allowed: true,
      rule: allowing.name,
      recordedBy: recording?.name,
      ...(sealing && { sealedBy: sealing.name }),
      ...(allowing.untilMs !== undefined && { untilMs: allowing.untilMs }),
      ...(mfa && { mfa }),
      get reason() {
        const factor =
          mfa &&
          `; rule ${mfa.rule} requires second-factor verification within the last ${formatAccessDuration(mfa.maxAgeMs)}`;
        const sealed = sealing && `; rule ${sealing.name} requires a sealed lane`;
        return `${explainAllow(allowing, recording, principals, query)}${factor ?? ''}${sealed ?? ''}${describeGroupsOrRoles(policy, query)}`;
      },
    };
  }
  const [requestable] = findRequestableRules(policy, query);
  return {
    allowed: false,
    rule: undefined,
    recordedBy: undefined,
    ...(requestable && { requestable }),
    get reason() {
      if (isShareSite(query.leaf)) return `only its owner and those whom the owner names can open a share`;
      const rules = policy.rules.filter((rule) => matchesRuleLabels(policy, rule, query));
      const active = rules.filter((rule) => isActive(rule, query));
      return (
        explainInactiveRule(requestable, rules, principals, query) ??
        explainAppOnly(active, principals, query) ??
        explainMissingLabels(policy, principals, query) ??
        explainOtherNodeKind(rules, principals, query) ??
        explainClosestRule(active, principals, query) ??
        explainNoMatch(policy.rules, principals, query)
      );
    },
  };
}

function describeGroupsOrRoles(policy: Policy, query: PolicyQuery): string {
  if (query.isDatabase === true) {
    const roles = allowedDatabaseRoles(policy, query).map(
      ({ role, database, untilMs }) =>
        `${formatDatabaseRole(role, database)}${untilMs === Infinity ? '' : ` (until ${formatExpiry(untilMs)})`}`,
    );
    return `; database roles: ${roles.join(', ')}`;
  }
  if (!isClusterTarget(query)) return '';
  const groups = new Set(listMatchingRules(policy, query).flatMap(({ kubernetesGroups = [] }) => kubernetesGroups));
  return `; Kubernetes groups: ${[...groups].sort().join(', ') || 'none'}`;
}

/** Whether the rule takes part in decisions: it has not expired, and it needs no request. */
function isActive(rule: Rule, { nowMs }: Pick<PolicyQuery, 'nowMs'>): boolean {
  return rule.requestable === undefined && !hasRuleExpired(rule, nowMs);
}

function matchesUserAndLeaf(
  rule: Rule,
  principals: Principals,
  query: Pick<PolicyQuery, 'leaf' | 'nowMs' | 'app'>,
): boolean {
  return (
    isActive(rule, query) &&
    (query.app === undefined ? rule.apps : rule.reservedFor) === undefined &&
    rule.leaves.some((pattern) => matchesPattern(pattern, query.leaf)) &&
    rule.subjects.some((subject) => matchesSubject(subject, principals))
  );
}

function matchingTargets(rule: Rule, query: Pick<PolicyQuery, 'node' | 'isListedNode'>): readonly TargetPattern[] {
  return rule.targets.filter((target) => matchesTargetHost(rule, target.node, query));
}

function matchesTarget(rule: Rule, query: PolicyQuery): boolean {
  if (rule.apps !== undefined) return query.isDatabase !== true && !isClusterTarget(query) && matchesApp(rule, query);
  return rule.targets.some((target) => matchesTargetHost(rule, target.node, query) && coversPort(rule, target, query));
}

/** Returns the ports of a node that rules with this effect match. */
function collectPorts(
  rules: readonly Rule[],
  effect: Rule['effect'],
  query: Pick<PolicyQuery, 'node'>,
): readonly PortSpec[] | 'every' {
  const ports = new Set<PortSpec>();
  for (const rule of rules) {
    if (rule.effect !== effect) continue;
    for (const target of matchingTargets(rule, query)) {
      if (target.ports === undefined) return 'every';
      for (const port of target.ports) ports.add(port);
    }
  }
  return [...ports];
}

function lastToExpire(found: Rule | undefined, rule: Rule): Rule {
  if (found === undefined || found.untilMs === rule.untilMs) return firstByName(found, rule);
  return (rule.untilMs ?? Infinity) > (found.untilMs ?? Infinity) ? rule : found;
}

function firstByName(found: Rule | undefined, rule: Rule): Rule {
  return found === undefined || rule.name < found.name ? rule : found;
}

/**
 * Whether the user may publish the target at a port or host name of the root cluster. A rule that allows the dial must
 * list that location. Targets that require recording, sealing or a second factor, and the host names of apps, cannot be
 * published. However, an administrator who may open an app can create keys that share it, and a share's key or public
 * entry dials on behalf of its owner.
 *
 * @param apps All apps. It is a parameter because root proxies receive some apps separately from the policy.
 */
export function mayPublish(policy: Policy, query: PolicyQuery, at: number | string, apps = policy.apps): boolean {
  const appHost = findSharedAppHost(String(at));
  const share = policy.shares?.get(query.leaf);
  if (share !== undefined) {
    const isOpened = share.user === query.user && (share.isPublic || share.keyHash !== undefined);
    return isOpened && at === toShareKeyLocation(share) && admitsVisitors(policy, { ...query, app: share.host });
  }
  if (appHost !== undefined) {
    const app = apps?.get(appHost);
    const isUpstream = app !== undefined && formatTarget(app) === formatTarget(query);
    return (
      isUpstream && isAdmin(policy, query.user, query.groups) && admitsVisitors(policy, { ...query, app: appHost })
    );
  }
  const isTaken = typeof at === 'string' && (resolveAppKey(apps, at) ?? findShareDomain(policy, at)) !== undefined;
  return !isTaken && allowedPublishLocations(policy, query).some((place) => matchesPublishLocation(place, at));
}

/**
 * Extracts the host name from a publish location of the form `HOST/USER`, under which a user's keys for a shared app
 * are stored. Returns undefined for any other location.
 */
export function findSharedAppHost(at: string): string | undefined {
  return /^(?!\d+\/)([^/]+)\/[a-z0-9-]+$/.exec(at)?.[1];
}

function admitsVisitors(policy: Policy, query: PolicyQuery): boolean {
  const { allowed, recordedBy, sealedBy, mfa } = evaluatePolicy(policy, query);
  return allowed && recordedBy === undefined && sealedBy === undefined && mfa === undefined;
}

/** Returns the locations at which the user may publish the target. */
export function allowedPublishLocations(policy: Policy, query: PolicyQuery): readonly PublishLocation[] {
  if (!admitsVisitors(policy, query)) return [];
  return listMatchingRules(policy, query).flatMap(({ effect, publish = [] }) => (effect === 'allow' ? publish : []));
}

/** Whether a port or host name matches a publish location. */
export function matchesPublishLocation(place: PublishLocation, at: number | string): boolean {
  if (typeof place === 'string') return typeof at === 'string' && matchesPattern(place, at);
  return typeof at === 'number' && place.from <= at && at <= place.to;
}
