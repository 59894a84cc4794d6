import { isStandbyRequest } from '@xylem/connection';
import { findPrivilegeExpiry, getRequestOfRule, listGrantRequests } from '@xylem/policy';
import type { Policy, Privilege, TargetAlias } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { IssuedGrant } from './issuer.ts';

/** Maximum length of each list of names, so that a grant fits in one message on a lane. */
const MAX_NAMES = 64;
const MAX_ALIASES = 128;

/** Describes a grant to the root proxy and the client. */
export function grantToWire({
  requester,
  request,
  host,
  policy,
  grant,
  privileges,
  session,
  account,
  resume,
  databaseProtocol,
  hostDatabases = [],
  hostPorts = [],
  hostNodes,
  openUntilMs,
}: IssuedGrant): carry.Grant {
  const names = (wanted: Privilege['kind']): string[] =>
    privileges.flatMap(({ kind, name }) => (kind === wanted ? (name ?? []) : [])).slice(0, MAX_NAMES);
  const aliases = host.allowsSshForwards && requester.proxy !== undefined ? request.aliases : [];
  // Keep the end of the list, because the addresses are there and they matter most.
  const distinct = [...new Map(aliases.map((alias) => [`${alias.node}:${alias.port}`, alias])).values()].slice(
    -MAX_ALIASES,
  );
  const ports = new Map(hostDatabases.map(({ node, port }) => [port, { node, port }]));
  const privilegesUntilMs = Math.min(...privileges.map((one) => findPrivilegeExpiry(policy, request.user, grant, one)));
  const requested = grant.rules.flatMap((rule) => (getRequestOfRule(rule) === undefined ? [] : rule.name));
  const standing = privileges.filter(
    ({ kind, rules }) => kind === 'account' && !rules.some((rule) => requested.includes(rule)),
  );
  const standingAccounts = standing
    .flatMap(({ name }) => name ?? [])
    .slice(0, MAX_NAMES)
    .join(',');
  return {
    user: requester.user,
    login: requester.login,
    ...(session !== undefined && { session }),
    ...(account !== undefined && { account }),
    ...(resume !== undefined && (isStandbyRequest(resume) ? { isStandby: true } : { isResumed: true })),
    ...(resume !== undefined && request.isSsh === true && { resumesSsh: true }),
    rules: [...new Set(grant.rules.map(({ name }) => name))].slice(0, MAX_NAMES),
    requests: listGrantRequests(grant).slice(0, MAX_NAMES),
    accounts: names('account'),
    ...(requested.length > 0 && standingAccounts !== '' && { standingAccounts }),
    kubernetesGroups: names('kubernetes-group'),
    ...(databaseProtocol !== undefined && { databaseProtocol }),
    databaseRoles: names('database-role'),
    mfaRule: grant.mfa?.rule ?? '',
    mfaMaxAgeMs: BigInt(grant.mfa?.maxAgeMs ?? 0),
    recordedBy: grant.recordedBy ?? '',
    sealedBy: grant.sealedBy ?? '',
    untilMs: grant.untilMs === Infinity ? 0n : BigInt(grant.untilMs),
    ...(privilegesUntilMs < grant.untilMs && { privilegesUntilMs: BigInt(privilegesUntilMs) }),
    ...(openUntilMs !== undefined && { openUntilMs: BigInt(openUntilMs) }),
    ...(hostNodes !== undefined && { hostNodes }),
    aliases: distinct.map(aliasToWire),
    ...(requester.proxy !== undefined && ports.size > 0 && { hostDatabases: { entries: [...ports.values()] } }),
    ...(requester.proxy !== undefined &&
      hostPorts.length > 0 && { hostPorts: { entries: limitHostPorts(hostPorts, policy) } }),
  };
}

/** Keeps the closed upstreams of apps, and as many other ports as fit, because a later policy may close those too. */
function limitHostPorts(ports: readonly carry.HostPort[], { rules }: Policy): carry.HostPort[] {
  const toKey = ({ node, port }: Pick<carry.HostPort, 'node' | 'port'>): string => `${node}:${port}`;
  const keys = new Set(rules.flatMap(({ reservedFor }) => reservedFor?.[0] ?? []).map(toKey));
  const { closed = [], open = [] } = Object.groupBy(ports, (each) => (keys.has(toKey(each)) ? 'closed' : 'open'));
  return [...closed, ...open].slice(0, MAX_ALIASES);
}

/**
 * Removes the names of the host's other nodes if the lane is sealed, because the grant then goes straight to the user.
 */
export function hideHostNodes(grant: carry.Grant, { request }: IssuedGrant): carry.Grant {
  return request.isSealed ? { ...grant, hostNodes: undefined } : grant;
}

export function aliasToWire({ node, isListedNode = false, port }: TargetAlias): carry.HostAlias {
  return { name: node, isNode: isListedNode, port };
}
