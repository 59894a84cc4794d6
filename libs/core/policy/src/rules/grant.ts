/**
 * A grant is an agent's decision to let one login reach one target. `evaluateGrant` authorizes a new dial, and is
 * called again to recheck the connection while it is open.
 */
import type { Target, Delegation } from '@xylem/base';
import { findDelegatedTarget, formatTarget } from '@xylem/base';
import { EVERY_DATABASE, findRoleExpiry, isDatabaseRule, listRoleDatabases, listRoleNames } from './databases.ts';
import { listMatchingRules, OWN_NAME } from './decide.ts';
import { toDenial } from './denial.ts';
import type { Denial } from './denial.ts';
import { isClusterTarget } from './kubernetes.ts';
import { evaluatePolicyWithAliases } from './network-access.ts';
import type { TargetAlias } from './network-access.ts';
import { permitsConnection } from './explain.ts';
import { mayAgentRecord } from './recording.ts';
import { getRequestOfRule } from './requests.ts';
import type { MfaRequirement, Policy, PolicyQuery, Rule } from './types.ts';
import { findScopeDenial, narrowRules } from './delegation.ts';

/** The feature through which a dial reached the root proxy. Every dial has an access path, which is audited. */
export type AccessPath =
  /** `xylem forward`, `proxy`, `connect`, `ssh` and kubectl, and gRPC clients. A root proxy cannot tell them apart. */
  | 'client'
  | 'gateway-shell'
  | 'gateway-forward'
  | 'terminal'
  /** The owner of a web terminal attaches to it from a different login. */
  | 'terminal-takeover'
  | 'terminal-watch'
  | 'files'
  | 'web-app'
  | 'http-connect'
  | 'published-port'
  | 'published-host';

/** The user, target and connection properties for which a grant is evaluated. */
export interface GrantRequest
  extends Target, Pick<PolicyQuery, 'user' | 'isListedNode' | 'isCluster' | 'isDatabase' | 'isSsh' | 'app'> {
  /** The user's groups. Omit them if the policy already contains all memberships, as a leaf policy does. */
  readonly groups?: readonly string[];
  /** The other names and the addresses of the host. Their restrictions apply too. */
  readonly aliases: readonly TargetAlias[];
  /** Whether a root proxy records the session. */
  readonly isRecorded: boolean;
  /** Whether the agent terminates the session's protocol and records the session. */
  readonly isRecordedByAgent?: boolean | undefined;
  readonly isSealed: boolean;
  /** Set for a delegated login. The grant is then limited to the delegated scope. */
  readonly delegation?: Delegation | undefined;
}

export interface Grant {
  readonly kind: 'grant';
  /** The allow rules that match, sorted by name. */
  readonly rules: readonly Rule[];
  /** The second-factor requirement. The caller must check it for a new dial, but not for an open connection. */
  readonly mfa: MfaRequirement | undefined;
  readonly recordedBy: string | undefined;
  readonly sealedBy: string | undefined;
  /** When the last of the rules expires, in Unix milliseconds, or Infinity. */
  readonly untilMs: number;
}

export interface GrantDenial extends Denial {
  readonly kind: 'denied';
  /** True if the user has no access at all. False if the user could connect by another route or name. */
  readonly isWithdrawn: boolean;
}

/** Grants or denies a request. It is used for connections, and also for decisions about certificates and accounts. */
export function evaluateGrant(policy: Policy, request: GrantRequest, nowMs: number): Grant | GrantDenial {
  const { delegation, user } = request;
  const grant = evaluateUserGrant(policy, request, nowMs);
  if (delegation === undefined || grant.kind === 'denied') return grant;
  const rules = narrowRules(policy, user, grant.rules, findDelegatedTarget(delegation, request));
  if (rules.length > 0)
    return { ...grant, rules, untilMs: Math.max(...rules.map(({ untilMs = Infinity }) => untilMs)) };
  const detail =
    policy.userLogins === undefined
      ? `site ${request.leaf} cannot accept delegated logins, because its policy is at the size limit`
      : `no rule that may be delegated gives ${user} this access to ${formatTarget(request)}`;
  return { kind: 'denied', reason: 'policy', detail, ...findScopeDenial(delegation, request), isWithdrawn: true };
}

function evaluateUserGrant(policy: Policy, request: GrantRequest, nowMs: number): Grant | GrantDenial {
  const query = { groups: [], ...request, nowMs };
  const decision = evaluatePolicyWithAliases(policy, query, request.aliases);
  const { allowed, mfa, recordedBy, sealedBy, untilMs = Infinity } = decision;
  const isRecordedByAgent = request.isRecordedByAgent === true && mayAgentRecord(policy, decision);
  if (permitsConnection(decision, request.isRecorded || isRecordedByAgent, request.isSealed)) {
    const rules = [...new Set(listMatchingRules(policy, query))].filter(({ effect }) => effect === 'allow');
    return {
      kind: 'grant',
      rules: rules.sort((a, b) => (a.name < b.name ? -1 : 1)),
      mfa,
      recordedBy,
      sealedBy,
      untilMs,
    };
  }
  return { kind: 'denied', ...toDenial(decision, query, isRecordedByAgent), isWithdrawn: !allowed };
}

/** Returns the IDs of the approved requests from which the grant's rules were created. */
export function listGrantRequests({ rules }: Grant): readonly string[] {
  return [...new Set(rules.flatMap((rule) => getRequestOfRule(rule) ?? []))];
}

/**
 * An account, group or role that a connection may be using. The connection must close if the privilege is withdrawn.
 */
export interface Privilege {
  readonly kind: 'account' | 'kubernetes-group' | 'database-role';
  /** The account, group or role name. Undefined if the policy omits the accounts of users. */
  readonly name: string | undefined;
  /** The names or patterns of the databases in which a role must remain granted. Defaults to all. */
  readonly databases?: readonly string[];
  /** The names of the rules that granted it. */
  readonly rules: readonly string[];
}

/**
 * Returns a grant's privileges: roles for a database, groups for a Kubernetes API server, and otherwise SSH accounts.
 */
export function listPrivileges(policy: Policy, request: GrantRequest, { rules }: Grant): readonly Privilege[] {
  if (request.isDatabase === true) return listDatabasePrivileges(rules);
  const kind = isClusterTarget(request) ? 'kubernetes-group' : 'account';
  const named = new Map<string, string[]>();
  const unnamed: Privilege[] = [];
  for (const rule of rules) {
    const names = listNames(policy, request.user, rule, kind);
    if (names === undefined) unnamed.push({ kind, name: undefined, rules: [rule.name] });
    for (const name of names ?? []) named.set(name, [...(named.get(name) ?? []), rule.name]);
  }
  const sorted = [...named].sort(([a], [b]) => (a < b ? -1 : 1));
  return [...sorted.map(([name, granting]): Privilege => ({ kind, name, rules: granting })), ...unnamed];
}

function listDatabasePrivileges(rules: readonly Rule[]): readonly Privilege[] {
  return listRoleNames(rules).map((name) => ({
    kind: 'database-role',
    name,
    databases: listRoleDatabases(rules, name),
    rules: rules.filter(({ databaseRoles }) => databaseRoles?.includes(name)).map((rule) => rule.name),
  }));
}

/** Returns a privilege's expiry under a re-evaluated grant: Unix milliseconds, Infinity, or 0 if it was withdrawn. */
export function findPrivilegeExpiry(policy: Policy, user: string, { rules }: Grant, privilege: Privilege): number {
  if (privilege.kind === 'database-role') {
    const { name = '', databases = [EVERY_DATABASE] } = privilege;
    return Math.min(...databases.map((database) => findRoleExpiry(rules, name, database)));
  }
  const isGranting = (rule: Rule): boolean => {
    const names = listNames(policy, user, rule, privilege.kind);
    if (privilege.name !== undefined && names?.includes(privilege.name) === true) return true;
    // If the old or the new policy omits the account names, assume that a rule of the same name still grants them.
    const lacksUserLogins = policy.userLogins === undefined && (rule.logins ?? [OWN_NAME]).includes(OWN_NAME);
    const isUnknown =
      privilege.kind === 'account' && (privilege.name === undefined || names === undefined || lacksUserLogins);
    return isUnknown && privilege.rules.includes(rule.name);
  };
  return Math.max(0, ...rules.filter(isGranting).map(({ untilMs = Infinity }) => untilMs));
}

/** Returns the accounts or groups that a rule grants, or undefined for a rule with `mfa` whose accounts are unknown. */
function listNames(policy: Policy, user: string, rule: Rule, kind: Privilege['kind']): readonly string[] | undefined {
  if (kind === 'kubernetes-group') return rule.kubernetesGroups ?? [];
  if (policy.userLogins === undefined && rule.mfaMs !== undefined && rule.logins === undefined) return undefined;
  const own = [user, ...(policy.userLogins?.get(user) ?? [])];
  return (rule.logins ?? [OWN_NAME]).flatMap((login) => (login === OWN_NAME ? own : login));
}

/** Selects the entries of `userLogins` that a leaf policy needs: only the users to whom a rule grants `{user}`. */
export function selectUserLogins(
  { rules, groups }: Policy,
  all: ReadonlyMap<string, readonly string[]>,
): ReadonlyMap<string, readonly string[]> {
  if (all.size === 0) return all;
  const subjects = rules
    .filter((rule) => !isDatabaseRule(rule))
    .flatMap(({ effect, logins = [OWN_NAME], subjects: own }) =>
      effect === 'allow' && logins.includes(OWN_NAME) ? own : [],
    );
  if (subjects.some(({ kind }) => kind === 'everyone')) return all;
  const users = subjects.flatMap((subject) => {
    if (subject.kind === 'group') return groups.get(subject.group) ?? [];
    return subject.kind === 'user' ? subject.user : [];
  });
  return new Map(users.flatMap((user) => (all.has(user) ? [[user, all.get(user) ?? []] as const] : [])));
}
