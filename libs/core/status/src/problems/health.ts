/** The problems that services report about themselves. Each report includes its remedy. */
import { explain } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { found } from './finding.ts';
import type { Finding } from './finding.ts';
import type { ProblemId } from './table.ts';

/** Maps a registry component to its problem ID. A failure of any unlisted component stops the registry from writing. */
const REGISTRY_PROBLEMS: ReadonlyMap<string, ProblemId> = new Map([
  ['backup', 'backup-failed'],
  ['confirmation', 'change-unconfirmed'],
  ['notifications', 'notification-failed'],
  ['copy', 'registry-warning'],
  ['audit space', 'evidence-space-low'],
  ['compaction', 'registry-warning'],
  ['descriptors', 'registry-warning'],
  ['membership', 'registry-warning'],
  ['storage', 'registry-failure'],
  ['rollback', 'registry-failure'],
]);
/** Like REGISTRY_PROBLEMS. Any unlisted component is a failure. */
const ROOT_PROXY_PROBLEMS: ReadonlyMap<string, ProblemId> = new Map([
  ['audit space', 'evidence-space-low'],
  ['descriptors', 'root-proxy-warning'],
  ['capacity', 'root-proxy-warning'],
  ['clock', 'root-proxy-warning'],
  ['membership', 'root-proxy-warning'],
]);
const CONSEQUENCE = 'logins, joins and revocations fail until this is fixed';

function listWarnings(warnings: access.Warnings | undefined): readonly access.HealthProblem[] {
  const { entries = [], audit } = warnings ?? {};
  return audit === undefined ? entries : [...entries, { component: 'audit space', detail: audit }];
}

export function checkRegistryHealth({
  registry,
  problems,
  warnings,
}: Pick<access.ControlPlane, 'registry' | 'problems' | 'warnings'>): readonly Finding[] {
  return [...problems, ...listWarnings(warnings)].map(({ component, detail, explanation = explain(detail), subject }) =>
    found(REGISTRY_PROBLEMS.get(component) ?? 'registry-failure', {
      what: component,
      cause: { ...explanation, cause: `registry ${registry}: ${explanation.cause}` },
      effect: REGISTRY_PROBLEMS.has(component) ? '' : CONSEQUENCE,
      remedy: component === 'backup' ? undefined : '',
      subjects: [subject ?? `${registry} (${component})`],
    }),
  );
}

function describeRootProxyProblem(name: string, { component, detail }: access.HealthProblem): Finding {
  return found(ROOT_PROXY_PROBLEMS.get(component) ?? 'root-proxy-failure', {
    what: component,
    cause: `root proxy ${name}: ${detail}`,
    remedy: '',
    subjects: [`${name} (${component})`],
  });
}

/** Returns the problems that root proxies report, and the revocations that a database has not confirmed. */
export function checkRootProxyHealth(
  proxies: readonly access.ProxyStatus[],
  siteProxies?: access.SiteProxyStatuses,
): readonly Finding[] {
  const findings = [
    ...proxies.flatMap(({ proxy, problems, warnings }) =>
      [...problems, ...listWarnings(warnings)].map((each) => describeRootProxyProblem(`${proxy?.id}`, each)),
    ),
    ...(siteProxies?.entries ?? []).flatMap(({ name, problems }) =>
      problems.map((each) => describeRootProxyProblem(name, each)),
    ),
  ];
  const databases = new Map<string, string>();
  for (const { leaf, agent, nodes } of proxies.flatMap(({ tunnels }) => tunnels))
    for (const { name, hasUnconfirmedRevocation } of nodes)
      if (hasUnconfirmedRevocation === true) databases.set(`${name}.${leaf}`, agent);
  const cause = 'the database server has not confirmed a revocation, so an account may still have access';
  for (const [database, agent] of databases) {
    const remedy = `for the cause, run xylem doctor on machine ${agent}`;
    findings.push(
      found('revocation-unconfirmed', { what: `database ${database}`, cause, remedy, subjects: [database] }),
    );
  }
  return findings;
}

/** Returns a finding for the registry and for each root proxy whose Node.js has known vulnerabilities. */
export function checkRuntimes(
  { registry, warnings }: Pick<access.ControlPlane, 'registry' | 'warnings'>,
  proxies: readonly access.ProxyStatus[],
): readonly Finding[] {
  const services = [
    { name: `registry ${registry}`, detail: warnings?.runtime },
    ...proxies.map((each) => ({ name: `root proxy ${each.proxy?.id}`, detail: each.warnings?.runtime })),
  ];
  return services.flatMap(({ name, detail }) =>
    detail === undefined
      ? []
      : found('runtime-vulnerable', { what: 'runtime', cause: `${name}: ${detail}`, remedy: '', subjects: [name] }),
  );
}
