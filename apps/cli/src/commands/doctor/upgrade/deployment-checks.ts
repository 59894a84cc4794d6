/**
 * What an upgrade to this release cuts off or changes, as far as a running server can tell. The checks use only calls
 * that the oldest supported server answers. `CHANGES` follows the latest release in CHANGELOG.md.
 */
import { SUPPORT_WINDOW, formatTarget, listFirst } from '@xylem/base';
import { compareVersions } from '@xylem/base/versions';
import type { Finding } from '@xylem/client/terminal/finding';
import {
  KUBERNETES_NODE,
  hasRuleExpired,
  indexIdentityHeaders,
  isReservedAppName,
  isRestrictingRule,
  listClosedUpstreams,
  listRuleApps,
} from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import { LIBATOMIC_REMEDY } from '@xylem/service/executables';
import { FIXED_NODE_VERSION } from '@xylem/service/runtime';
import { VERSION } from '@xylem/service/version';
import { findServerVersion, isUnsupportedAgent } from '@xylem/status/upgrades';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';

export interface AgentFacts extends Partial<Pick<access.AgentInstallation, 'installedVersion' | 'acceptsUpgrades'>> {
  /** Written as `site/agent`. */
  readonly name: string;
  readonly version: string | undefined;
  /** Such as `linux-x64`. Only a connected agent that has opted in to remote upgrades reports it. */
  readonly platform?: string | undefined;
}

export interface DeploymentFacts {
  readonly status: access.GetStatusResponse;
  readonly agents: readonly AgentFacts[];
  readonly policy: Policy;
  readonly users: readonly admin.User[];
  /** The enabled single sign-on users whom SCIM cannot deactivate. */
  readonly usersWithoutScim: readonly string[];
  readonly receivers: readonly admin.Receiver[];
  /** The apps with an OpenID client, if the server has had another address. */
  readonly openIdAppsAfterMove: readonly string[];
  /** Why a search of the whole audit log is incomplete. */
  readonly auditGaps: readonly string[];
}

interface Check {
  /** `fail` if something stops working, and `warn` if only the operator can tell whether it does. */
  readonly state: 'fail' | 'warn';
  readonly what: string;
  /** Returns the names of what is affected. */
  readonly find: (facts: DeploymentFacts) => readonly string[];
  readonly effect: string;
  readonly remedy: string;
}

const MAX_NAMED = 50;
const TOO_OLD = `agents older than ${SUPPORT_WINDOW.agents} serve no ordinary user`;

const WINDOW: readonly Check[] = [
  {
    state: 'fail',
    what: 'servers',
    // Only a supported root proxy and registry together report `changes`.
    find: ({ status }) =>
      status.changes ? [] : [`root proxy ${status.answeredBy} or registry ${status.control?.registry}`],
    effect: `the registry did not answer, or a service is older than ${SUPPORT_WINDOW.servers} and cannot run beside this release`,
    remedy: `check xylem status; then upgrade to ${SUPPORT_WINDOW.servers} first, or stop all registries and root proxies before you upgrade one`,
  },
  {
    state: 'warn',
    what: 'servers',
    find: ({ status: { proxies, answeredBy } }) =>
      proxies.flatMap(({ proxy, version }) =>
        version !== undefined || proxy?.id === answeredBy ? [] : `${proxy?.id}`,
      ),
    effect: 'these root proxies report no version',
    remedy: `check with xylem --version that they and every registry run ${SUPPORT_WINDOW.servers} or later`,
  },
  {
    state: 'fail',
    what: 'agents',
    find: ({ agents }) => nameAgents(agents, (each) => isTooOld(each.version) && each.acceptsUpgrades === true),
    effect: TOO_OLD,
    remedy: 'upgrade them with: xylem machines upgrade NAME',
  },
  {
    state: 'fail',
    what: 'agents',
    find: ({ agents }) => nameAgents(agents, (each) => isTooOld(each.version) && each.acceptsUpgrades !== true),
    effect: `${TOO_OLD}, and these accept no remote upgrade`,
    remedy: 'install a later release on their machines, before you upgrade the server',
  },
  {
    state: 'fail',
    what: 'agents',
    find: ({ agents }) => nameAgents(agents, ({ version }) => version === undefined),
    effect: `${TOO_OLD}, and the version of these offline agents is unknown`,
    remedy: 'start them and run this again, or remove those that are gone for good: xylem machines rm NAME',
  },
  {
    state: 'warn',
    what: 'agents',
    find: ({ agents }) => nameAgents(agents, (each) => !isTooOld(each.version) && isTooOld(each.installedVersion)),
    effect: `${TOO_OLD}, and these fall back to such a version if their download is damaged`,
    remedy: 'install a later release on their machines',
  },
];

const CHANGES: readonly Check[] = [
  {
    state: 'warn',
    what: 'libatomic',
    find: ({ agents }) =>
      nameAgents(agents, ({ platform, version }) => platform?.startsWith('linux-') === true && version !== VERSION),
    effect: 'a remote upgrade of these agents rolls back unless their machines have libatomic.so.1',
    remedy: LIBATOMIC_REMEDY,
  },
  {
    state: 'fail',
    what: 'apps',
    find: ({ policy }) =>
      [...indexIdentityHeaders(policy.apps)].flatMap(([host, headers]) => (headers === 'signed' ? host : [])),
    effect: 'these apps no longer get Xylem-User and the other plain identity headers, because their ports are open',
    remedy: 'if an app relies on them, run: xylem apps set HOST --exclusive',
  },
  {
    state: 'fail',
    what: 'app names',
    find: ({ policy }) => [...(policy.apps?.keys() ?? [])].filter(isReservedAppName),
    effect: 'these apps are no longer served, because their names are now reserved',
    remedy: 'give each another host name, also in the rules that name it',
  },
  {
    state: 'fail',
    what: 'app rules',
    find: ({ policy }) => {
      const closed = listClosedUpstreams(policy.apps);
      return listRules(policy, (rule) => isRestrictingRule(rule) && rule.requestable === undefined).flatMap((rule) =>
        [...new Set(listRuleApps(rule).map((app) => formatTarget(app)))]
          .filter((upstream) => !closed.has(upstream))
          .map((upstream) => `${upstream} (rule ${rule.name})`),
      );
    },
    effect: 'an app rule with deny or mfa closes these ports to its subjects',
    remedy: 'if they need a port after a second factor, put mfa in a rule for the port instead',
  },
  {
    state: 'warn',
    what: 'record rules',
    find: ({ policy }) =>
      listRules(
        policy,
        ({ effect, targets }) => effect === 'record' && targets.some(({ node }) => node === KUBERNETES_NODE),
      ).map(({ name }) => name),
    effect: `these rules record kubectl, even if they name ${KUBERNETES_NODE} without a port`,
    remedy: 'list the channels that its users need',
  },
  {
    state: 'fail',
    what: 'single sign-on',
    find: ({ usersWithoutScim }) => usersWithoutScim,
    effect: 'the SSH keys, passkeys, publications and share links of these users lapse seven days after a sign-on',
    remedy: 'have them sign on weekly, or set up SCIM; move unattended keys and publications to a service account',
  },
  {
    state: 'warn',
    what: 'single sign-on',
    find: ({ policy, users }) =>
      users.some(({ issuer }) => issuer !== '')
        ? listRules(
            policy,
            (rule) => isRestrictingRule(rule) && rule.subjects.some(({ kind }) => kind === 'group'),
          ).map(({ name }) => name)
        : [],
    effect: 'these rules also restrict every user for whom the provider sends no groups claim',
    remedy: 'put each user in some group at the provider, or set oidc.requireGroupsClaim: false',
  },
  {
    state: 'fail',
    what: 'users',
    find: ({ users }) =>
      [...Map.groupBy(users, ({ details }) => details?.email?.toLowerCase() ?? '')].flatMap(([email, sharing]) =>
        email !== '' && sharing.length > 1 ? sharing.map(({ name }) => name) : [],
      ),
    effect: 'apps no longer get the email address of these users, because they share it',
    remedy: 'give each an address of their own',
  },
  {
    state: 'fail',
    what: 'notifications',
    find: ({ receivers, users }) => {
      const admins = new Set(users.flatMap(({ name, details }) => (details?.isAdmin === true ? `user/${name}` : [])));
      return receivers.flatMap(({ name, createdBy }) =>
        admins.has(createdBy) || /^(?:user\/)?admin@/.test(createdBy) ? [] : name,
      );
    },
    effect: 'these receivers stop, because the user who added them is no longer an administrator',
    remedy: 'add them again with: xylem notifications add',
  },
  {
    state: 'warn',
    what: 'site proxies',
    find: ({ status }) => status.siteProxies?.entries.map(({ name }) => name) ?? [],
    effect: 'the upgrade revokes each of these whose site, or its last machine, was removed after the proxy had joined',
    remedy: 'to keep such a proxy, join it again under a new name',
  },
  {
    state: 'warn',
    what: 'site proxies',
    find: ({ status }) => status.siteProxies?.entries.map(({ name, address }) => `${name} (now ${address})`) ?? [],
    effect: "by default, these advertise the address of their machine's default route instead of its first address",
    remedy: 'if agents reach one on another interface, set its siteProxy.advertise',
  },
  {
    state: 'warn',
    what: 'openid',
    find: ({ openIdAppsAfterMove }) => openIdAppsAfterMove,
    effect: 'if these apps still call an earlier address of the server, their tokens get the issuer of that address',
    remedy: 'to keep their issuer, first give them the current address in the discovery URL and every endpoint',
  },
  {
    state: 'fail',
    what: 'store',
    find: ({ status }) =>
      status.control?.problems.some(({ component }) => component === 'rollback') ? [status.control.registry] : [],
    effect: 'this registry reports a rollback of its store, during which a cluster refuses logins and changes',
    remedy: 'first accept the rollback; for the command, run: xylem doctor',
  },
  {
    state: 'fail',
    what: 'services',
    find: ({ auditGaps }) => auditGaps,
    effect:
      'audit searches fail with status 69 while they lack a service, and a lost root proxy fails removals of access',
    remedy: 'start or remove each service, or set XYLEM_ALLOW_PARTIAL=1 in scripts that should go on',
  },
  {
    state: 'warn',
    what: 'retention',
    find: ({ status }) =>
      status.proxies.flatMap(({ proxy, retention }) =>
        retention?.recordingsMaxBytes === 2n ** 30n ? `${proxy?.id}` : [],
      ),
    effect:
      'unless a size is set, registries and these root proxies keep audit files and recordings until the disk is nearly full',
    remedy: 'to keep the old sizes, set audit.maxBytes: 4294967296 and recordings.maxBytes: 1073741824',
  },
];

const UNDETECTABLE: Finding = {
  state: 'warn',
  what: 'not checked',
  text: `scripts (above all those that run xylem backup), and the requirements of other machines: libatomic.so.1 for a Linux executable, and Node.js ${FIXED_NODE_VERSION} for the npm package; read the upgrade steps of ${VERSION} in CHANGELOG.md`,
};

export function checkDeployment(facts: DeploymentFacts): readonly Finding[] {
  const isUpgraded = compareVersions(findServerVersion(facts.status.proxies), VERSION) >= 0;
  const findings = [...WINDOW, ...(isUpgraded ? [] : CHANGES)].flatMap(({ state, what, find, effect, remedy }) => {
    const names = find(facts);
    return names.length === 0 ? [] : { state, what, text: `${effect}: ${listFirst(names, MAX_NAMED)}; ${remedy}` };
  });
  const passed: Finding = { state: 'ok', what: 'agents', text: `all run ${SUPPORT_WINDOW.agents} or later` };
  return [...(findings.some(({ what }) => what === 'agents') ? [] : [passed]), ...findings, UNDETECTABLE];
}

function isTooOld(version = ''): boolean {
  return isUnsupportedAgent(version);
}

function nameAgents(agents: readonly AgentFacts[], isAffected: (agent: AgentFacts) => boolean): readonly string[] {
  return agents.filter(isAffected).map(({ name }) => name);
}

/** Returns the matching rules that are written in the policy and in force. */
function listRules({ rules }: Policy, matches: (rule: Rule) => boolean): readonly Rule[] {
  return rules.filter((rule) => rule.isDerived !== true && !hasRuleExpired(rule, Date.now()) && matches(rule));
}
