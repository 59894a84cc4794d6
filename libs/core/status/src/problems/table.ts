/**
 * Every problem that a deployment can have. `xylem doctor`, `xylem doctor --production`, the web UI's Overview and
 * notifications all derive from this table. Checks that concern a single machine, such as those of its login and ports,
 * are in the CLI.
 */
import { suggest, explain, formatExplanation } from '@xylem/base';
import type { Remedy } from '@xylem/base';

export type Surface = 'doctor' | 'production' | 'overview' | 'notifications';

/** The name of a check. `CHECKS` in run-checks.ts maps each name to its function. */
export type CheckName =
  | 'administrators'
  | 'rules'
  | 'durability'
  | 'health'
  | 'mesh'
  | 'authority'
  | 'identities'
  | 'approvals'
  | 'upgrades'
  | 'API keys'
  | 'apps'
  | 'app keys'
  | 'tokens'
  | 'users'
  | 'approvers';

export interface Problem {
  /** The check that detects this problem. */
  readonly check?: CheckName;
  /**
   * - `fail`: something is broken now, and `xylem doctor` fails.
   * - `outage`: part of the deployment is down, and `xylem doctor` only warns.
   * - `warn`: something needs a person's action, or will break later.
   * - `advice`: a recommendation.
   */
  readonly severity: 'fail' | 'outage' | 'warn' | 'advice';
  /**
   * Whether this problem makes `xylem doctor --production` fail. That command reports all other problems as warnings.
   */
  readonly failsProduction?: true;
  /** A complete sentence, or the singular and plural phrases that follow a count, as in "2 machines are offline". */
  readonly title: string | readonly [one: string, several: string];
  /** Replaces `title` in the notification that the problem has ended. */
  readonly resolvedTitle?: Problem['title'];
  /** The default remedy. A finding may override it with a more specific remedy. */
  readonly remedy: string;
  /** `remedy` as fields, if it has an action. */
  readonly remedies?: readonly Remedy[];
  /** The path of the web UI screen on which the problem can be addressed. */
  readonly link?: string;
  /** The surfaces that do not report this problem, each with the reason. */
  readonly omittedFrom?: Readonly<Partial<Record<Surface, string>>>;
}

const NOT_URGENT = { notifications: 'the problem is not urgent' } as const;
const NEEDS_REGISTRY = { notifications: 'sending a notification requires a registry and its store' } as const;
const PRODUCTION_ONLY = onlyIn(
  'production',
  'the problem matters in an audit, but is acceptable in a small deployment',
);
const MACHINES = '/administration/members';

function advise(...steps: readonly (Remedy | string)[]): Pick<Problem, 'remedy' | 'remedies'> {
  const explanation = explain('', ...steps);
  return { remedy: formatExplanation(explanation), remedies: explanation.remedies };
}

function onlyIn(surface: Surface, reason: string): Partial<Record<Surface, string>> {
  return { doctor: reason, production: reason, overview: reason, notifications: reason, [surface]: undefined };
}

const TABLE = {
  'registry-unreachable': {
    check: 'mesh',
    severity: 'fail',
    title: 'No registry is reachable',
    remedy:
      'start the registry, or see its log for why it does not start; xylem server restarts its built-in registry automatically, and logs to its terminal or to the journal (journalctl -u xylem-server)',
    omittedFrom: NEEDS_REGISTRY,
  },
  'store-unreachable': {
    check: 'mesh',
    severity: 'fail',
    title: 'The store is unreachable',
    remedy: "start etcd, or see the registry's log",
    omittedFrom: NEEDS_REGISTRY,
  },
  'registry-failure': {
    check: 'health',
    severity: 'fail',
    title: ['failure at a registry', 'failures at registries'],
    remedy: 'for the cause and remedy of each, run: xylem doctor',
  },
  'registry-warning': {
    check: 'health',
    severity: 'warn',
    title: ['warning from a registry', 'warnings from registries'],
    remedy: 'for the cause and remedy of each, run: xylem doctor',
  },
  'runtime-vulnerable': {
    check: 'health',
    severity: 'warn',
    title: ['service runs on a vulnerable Node.js', 'services run on a vulnerable Node.js'],
    remedy: 'for the version to install, run: xylem doctor',
    omittedFrom: { notifications: 'the problem begins with an installation, at which the service logs it' },
  },
  'evidence-space-low': {
    check: 'health',
    severity: 'warn',
    title: [
      'service is short of space for audit events or recordings',
      'services are short of space for audit events or recordings',
    ],
    remedy: 'enlarge the disk or free space on it; for the figures, run: xylem doctor',
  },
  'backup-failed': {
    check: 'health',
    severity: 'outage',
    title: ['registry cannot take its backup', 'registries cannot take their backups'],
    remedy: 'fix the cause that the registry logs as backup.failed; the backup is retried every minute',
  },
  'change-unconfirmed': {
    check: 'health',
    severity: 'outage',
    title: ['root proxy has not confirmed a revocation', 'root proxies have not confirmed a revocation'],
    remedy: 'for the cause and the remedy, run: xylem doctor',
  },
  'notification-failed': {
    check: 'health',
    severity: 'warn',
    title: ['receiver gets no notifications', 'receivers get no notifications'],
    remedy: 'for the causes, run: xylem notifications ls',
  },
  'root-proxy-failure': {
    check: 'mesh',
    severity: 'fail',
    title: ['failure at a root proxy', 'failures at root proxies'],
    remedy: 'for the cause and remedy of each, run: xylem doctor',
  },
  'root-proxy-warning': {
    check: 'mesh',
    severity: 'warn',
    title: ['warning from a root proxy', 'warnings from root proxies'],
    remedy: 'for the cause and remedy of each, run: xylem doctor',
  },
  'root-proxy-silent': {
    check: 'mesh',
    severity: 'outage',
    title: ['root proxy does not respond', 'root proxies do not respond'],
    remedy: 'check that the root proxy is running, and that other root proxies can reach its peer port',
    link: '/mesh',
  },
  'revocation-unconfirmed': {
    check: 'mesh',
    severity: 'fail',
    title: ['database has not confirmed a revocation', 'databases have not confirmed a revocation'],
    remedy: 'for the cause, run xylem doctor on the machine that offers the database',
  },
  'machine-offline': {
    check: 'mesh',
    severity: 'outage',
    title: ['machine is offline', 'machines are offline'],
    ...advise(
      'check their power, network and logs',
      suggest(
        'remove-machine',
        'NAME',
        'for a decommissioned machine,',
        'remove a decommissioned machine with: xylem machines rm NAME',
      ),
    ),
    resolvedTitle: ['machine is back online or was removed', 'machines are back online or were removed'],
    link: MACHINES,
  },
  'tunnel-missing': {
    check: 'mesh',
    severity: 'warn',
    title: ['site lacks a tunnel', 'sites lack a tunnel'],
    remedy: "check the agent's log and the load balancer's backends",
    link: '/mesh',
    omittedFrom: { notifications: 'other root proxies still reach the site' },
  },
  'no-sites': {
    check: 'mesh',
    severity: 'advice',
    title: 'No site is available',
    ...advise(
      suggest(
        'add-machine',
        '',
        'an administrator can',
        'an administrator can add agents with xylem tokens add and grant access with xylem policy set',
      ),
    ),
    link: '/',
    omittedFrom: NOT_URGENT,
  },
  'name-contested': {
    check: 'mesh',
    severity: 'fail',
    title: ['name is used by two machines', 'names are each used by two machines'],
    remedy:
      'stop one of the two agents, or join the correct machine again with a token from: xylem machines replace NAME',
    link: MACHINES,
  },
  'node-conflict': {
    check: 'mesh',
    severity: 'warn',
    title: ['node differs between the machines of its site', 'nodes differ between the machines of their sites'],
    remedy:
      'a connection may be routed to any of these agents; make the node lists identical, or give each node a unique name',
    omittedFrom: NOT_URGENT,
  },
  'clock-wrong': {
    check: 'mesh',
    severity: 'fail',
    title: 'Clocks differ so much that connections fail',
    remedy: 'synchronize the clocks with NTP',
  },
  'clock-drift': {
    check: 'mesh',
    severity: 'warn',
    title: 'Clocks differ',
    remedy: 'synchronize the clocks with NTP',
    omittedFrom: NOT_URGENT,
  },
  'certificate-expiring': {
    check: 'mesh',
    severity: 'warn',
    title: ['service has not renewed its certificate', 'services have not renewed their certificates'],
    remedy: "check that service's log",
  },
  'web-certificate-expired': {
    check: 'mesh',
    severity: 'fail',
    title: 'A web certificate has expired',
    remedy: "see page_certificate.failed in the registry's log",
  },
  'web-certificate-due': {
    check: 'mesh',
    severity: 'warn',
    title: 'A web certificate is missing or expires soon',
    remedy: "see page_certificate.failed in the registry's log",
  },
  'acme-failed': {
    check: 'mesh',
    severity: 'warn',
    title: ['name cannot get a web certificate', 'names cannot get a web certificate'],
    remedy: "check the name's DNS record and its route to this server",
  },
  'ca-rotating': {
    check: 'authority',
    severity: 'warn',
    title: 'A CA rotation is in progress',
    remedy: 'continue with xylem ca rotate, or undo it with xylem ca rollback',
    link: '/administration/authority',
    omittedFrom: NOT_URGENT,
  },
  'ca-expiring': {
    check: 'authority',
    severity: 'warn',
    title: 'The root CA expires soon',
    remedy: 'replace it with: xylem ca rotate',
    link: '/administration/authority',
  },
  'ca-stranded': {
    check: 'authority',
    severity: 'warn',
    title: 'A CA rotation left machines behind',
    remedy: 'join each machine again, or revoke it if it is gone; see xylem ca status',
    link: '/administration/authority',
    omittedFrom: { notifications: 'the administrator who forced the rotation was told' },
  },
  'ssh-keys-replaced': {
    check: 'authority',
    severity: 'warn',
    title: 'The SSH keys were replaced recently',
    remedy:
      'on each SSH server that has not been updated since, run sudo xylem ssh-authority --install, or replace the keys by hand; xylem ca status lists the servers',
    omittedFrom: { notifications: 'the administrator who replaced the keys was told' },
  },
  'identity-unusable': {
    check: 'identities',
    severity: 'advice',
    title: ['identity is revoked, expired or overdue', 'identities are revoked, expired or overdue'],
    ...advise(suggest('see-certificates')),
    omittedFrom: onlyIn(
      'doctor',
      'the finding can explain a refused connection, but revocations and expired logins are normal',
    ),
  },
  'approval-pending': {
    check: 'approvals',
    severity: 'warn',
    title: ['machine waits for approval', 'machines wait for approval'],
    ...advise(suggest('see-machines', '--pending')),
    resolvedTitle: ['machine no longer waits for approval', 'machines no longer wait for approval'],
    link: MACHINES,
  },
  'upgrade-failed': {
    check: 'upgrades',
    severity: 'outage',
    title: ['upgrade has failed', 'upgrades have failed'],
    remedy: 'fix the cause, and run again: xylem machines upgrade NAME',
    link: '/administration/upgrades',
  },
  'version-unsupported': {
    check: 'upgrades',
    severity: 'fail',
    title: ['machine is too old to serve users', 'machines are too old to serve users'],
    remedy:
      'upgrade those that have opted in with xylem machines upgrade --all, and install the new executable on the others',
    link: '/administration/upgrades',
  },
  'version-outdated': {
    check: 'upgrades',
    severity: 'advice',
    title: ['machine runs an older version', 'machines run an older version'],
    remedy: 'upgrade with: xylem machines upgrade --all',
    link: '/administration/upgrades',
    omittedFrom: NOT_URGENT,
  },
  'api-key-expiring': {
    check: 'API keys',
    severity: 'warn',
    title: ['service account needs a new API key', 'service accounts need a new API key'],
    remedy: 'replace the key with: xylem api-keys rotate ID',
    link: '/administration/workloads',
  },
  'app-down': {
    check: 'apps',
    severity: 'outage',
    title: ['app does not answer', 'apps do not answer'],
    remedy: 'for the cause and remedy of each, run: xylem doctor',
    resolvedTitle: ['app answers again or was removed', 'apps answer again or were removed'],
    link: '/apps',
  },
  'wildcard-uncovered': {
    check: 'apps',
    severity: 'warn',
    title: ['wildcard app has no trusted certificate', 'wildcard apps have no trusted certificate'],
    remedy: 'on each root proxy, set web.cert to a wildcard certificate, with web.onlyCoveredNames',
    link: '/apps',
    omittedFrom: NOT_URGENT,
  },
  'app-key-expiring': {
    check: 'app keys',
    severity: 'warn',
    title: ['key of a shared app needs replacing', 'keys of shared apps need replacing'],
    ...advise(
      suggest(
        'share-app',
        '',
        'to create a new key with the same limits and revoke the old one,',
        'create a new key with the same limits, and revoke the old key; for the commands, run: xylem doctor',
      ),
    ),
    link: '/apps',
  },
  'token-used-up': {
    check: 'tokens',
    severity: 'advice',
    title: ['fleet token is nearly used up', 'fleet tokens are nearly used up'],
    remedy: 'if more machines will join, create another token with: xylem tokens add --uses COUNT',
    link: '/administration/tokens',
    omittedFrom: NOT_URGENT,
  },
  'user-warning': {
    check: 'users',
    severity: 'advice',
    title: ['user has a warning', 'users have warnings'],
    ...advise(suggest('see-users')),
    link: '/administration/users',
    omittedFrom: onlyIn('overview', 'in a terminal, the commands that change or show the user print the warning'),
  },
  'approver-missing': {
    check: 'approvers',
    severity: 'warn',
    title: ['rule lacks an approver', 'rules lack an approver'],
    remedy: "add another person to the rule's approvers",
    link: '/administration/policy',
    omittedFrom: NOT_URGENT,
  },
  'factor-missing': {
    check: 'administrators',
    severity: 'advice',
    title: ['administrator has no second factor', 'administrators have no second factor'],
    ...advise(
      suggest(
        'add-second-factor',
        '',
        'each administrator can',
        'each administrator can add a second factor with: xylem mfa add',
      ),
    ),
    failsProduction: true,
    link: '/administration/users',
    omittedFrom: { ...NOT_URGENT, doctor: 'the deployment works without a second factor' },
  },
  'factor-optional': {
    check: 'administrators',
    severity: 'advice',
    title: 'The policy does not require a second factor for administrators',
    remedy: 'add requireMfa: [everyone] to the policy',
    failsProduction: true,
    omittedFrom: PRODUCTION_ONLY,
  },
  'policy-unreadable': {
    check: 'rules',
    severity: 'advice',
    title: 'The policy cannot be checked',
    remedy: 'use the same release of xylem as the registry',
    failsProduction: true,
    omittedFrom: PRODUCTION_ONLY,
  },
  'wildcard-rule': {
    check: 'rules',
    severity: 'advice',
    title: 'A rule allows every node',
    remedy: 'in the policy, limit each of these rules to named sites or to labels, or make it requestable',
    failsProduction: true,
    omittedFrom: PRODUCTION_ONLY,
  },
  'nothing-recorded': {
    check: 'rules',
    severity: 'advice',
    title: 'No session is recorded',
    remedy: 'add a record rule to the policy, or give a site the labels that such a rule selects',
    omittedFrom: PRODUCTION_ONLY,
  },
  'evidence-at-risk': {
    check: 'durability',
    severity: 'advice',
    title: 'Audit logs or recordings can be lost',
    remedy: 'set storage.bucket in root-proxy.yaml and registry.yaml, and restart; see docs/operate/production.md',
    failsProduction: true,
    omittedFrom: PRODUCTION_ONLY,
  },
  'backup-missing': {
    check: 'durability',
    severity: 'advice',
    title: 'No recent backup would survive the disk',
    remedy:
      'run xylem backup from another machine every day, or set backup.dir and backup.recipients in registry.yaml; see docs/operate/backup-and-restore.md',
    failsProduction: true,
    omittedFrom: PRODUCTION_ONLY,
  },
  'single-root-proxy': {
    check: 'durability',
    severity: 'advice',
    title: 'There is only one root proxy',
    remedy: 'add a second root proxy; see docs/operate/production.md',
    omittedFrom: PRODUCTION_ONLY,
  },
  unchecked: {
    severity: 'warn',
    title: ['check could not run', 'checks could not run'],
    remedy: 'run xylem doctor on the server',
  },
} as const satisfies Record<string, Problem>;

export type ProblemId = keyof typeof TABLE;

export const PROBLEMS: Readonly<Record<ProblemId, Problem>> = TABLE;

export function isProblemId(id: string): id is ProblemId {
  return Object.hasOwn(PROBLEMS, id);
}
