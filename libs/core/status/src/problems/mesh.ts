/** The checks of live state, which root proxies report. */
import { suggest } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { formatApproximateDuration } from '../format.ts';
import { buildMatrix, describeNeededProxies } from '../matrix.ts';
import type { StatusMatrix } from '../matrix.ts';
import { NO_SITES_MESSAGE, explainUnclaimed } from '../render.ts';
import { checkClocks } from './clocks.ts';
import { formatNames, found, passed } from './finding.ts';
import type { Finding } from './finding.ts';
import { checkRootProxyHealth } from './health.ts';
import { PROBLEMS } from './table.ts';
import { checkWebCertificate, findWarningMs } from './web-certificate.ts';

/**
 * A certificate is reported when it expires within this time or within `findWarningMs`. Its renewal must then be
 * failing, because services normally renew halfway through the lifetime.
 */
const RENEWAL_OVERDUE_MS = 2 * 60_000;
const MAX_RESTRICTED_NODES = 10;

/**
 * Checks the registry, store, clocks, certificates, root proxies and sites, using one root proxy's status report.
 *
 * @param aheadMs How far the local clock is ahead of the root proxy's.
 */
export function checkMesh(status: access.GetStatusResponse, aheadMs?: number): readonly Finding[] {
  const matrix = buildMatrix(status);
  const ends = certificateExpiries(status);
  const now = Number(status.clockMs);
  return [
    ...checkControl(status, ends),
    ...checkRootProxyHealth(status.proxies, status.siteProxies),
    ...listRestrictedNodes(status),
    ...checkClocks(status, aheadMs),
    ...checkCertificates(ends),
    ...checkWebCertificate(status.control?.webCertificate, now),
    ...status.proxies.flatMap(({ proxy, webCertificate }) => checkWebCertificate(webCertificate, now, proxy?.id ?? '')),
    ...matrix.proxies
      .filter(({ silence }) => silence !== '')
      .map(({ proxy, silence }) =>
        found('root-proxy-silent', { what: `root proxy ${proxy}`, cause: silence, subjects: [proxy] }),
      ),
    ...checkLeaves(matrix),
    ...checkContestedNames(status),
  ];
}

function nameOf({ leaf, agent }: Pick<access.KnownAgent, 'leaf' | 'agent'>): string {
  return `${leaf}/${agent}`;
}

function* checkContestedNames({ proxies }: access.GetStatusResponse): Generator<Finding> {
  const active = proxies.flatMap(({ tunnels }) => tunnels).filter(({ state }) => state !== 'draining');
  for (const [name, tunnels] of Map.groupBy(active, nameOf)) {
    // Also compare machine IDs: two agents with a tunnel limit may never share a root proxy, so `contested` stays
    // unset.
    const machines = new Set(tunnels.flatMap(({ nodes }) => nodes.flatMap(({ machine }) => machine || [])));
    if (machines.size < 2 && !tunnels.some(({ contested }) => contested)) continue;
    const cause = 'two running agents have this name, so connections may reach the wrong machine';
    const remedy = PROBLEMS['name-contested'].remedy.replace('NAME', name);
    yield found('name-contested', { what: `agent ${name}`, cause, remedy, subjects: [name] });
  }
}

function checkControl(
  { control, answeredBy: proxy, registryConnected }: access.GetStatusResponse,
  ends: Expiries,
): readonly Finding[] {
  const registry = control?.registry || 'a registry';
  const storeSilentMs = Number(control?.storeSilentMs ?? 0n);
  if (registryConnected && storeSilentMs === 0) {
    const connected = passed('registry', `${registry} is connected to ${proxy}`);
    // An unwritable store is reported separately, with its cause.
    const isUnwritable = control?.problems.some(({ component }) => component === 'store') === true;
    return isUnwritable ? [connected] : [connected, passed('store', 'reachable from the registry')];
  }
  const dialsForMs = Number(control?.dialsForMs ?? 0n);
  const [first] = ends;
  const remainingService = [
    dialsForMs > 0
      ? `new connections can be opened for another ${formatApproximateDuration(dialsForMs)}`
      : 'new connections fail',
    ...(first === undefined
      ? []
      : [`open connections stay up for at least ${formatApproximateDuration(first.leftMs)}`]),
  ].join(', ');
  const effect = `during the outage, ${remainingService}; users cannot log in and machines cannot join`;
  const outage = (what: 'store' | 'registry', cause: string, remedy?: string): Finding[] => [
    found(`${what}-unreachable`, { what, cause, remedy, effect }),
  ];
  if (registryConnected)
    return outage(
      'store',
      `the store has not responded to ${registry} for ${formatApproximateDuration(storeSilentMs)}`,
    );
  const why = control?.detail ?? '';
  const silent = `no registry has responded to ${proxy} for ${formatApproximateDuration(Number(control?.registrySilentMs ?? 0n))}`;
  const cause = why === '' ? silent : `${silent} (${why})`;
  return control?.reason === 'store-unavailable'
    ? outage('store', cause, 'start etcd, unless the error from the registry suggests another remedy')
    : outage('registry', cause);
}

type Expiries = readonly { readonly what: string; readonly leftMs: number; readonly warningMs: number }[];

/** Returns the remaining validity of each service certificate, shortest first. */
function certificateExpiries({ proxies, clockMs }: access.GetStatusResponse): Expiries {
  const holders = new Map<string, Pick<access.TunnelStatus, 'notBeforeMs' | 'notAfterMs'>>();
  for (const each of proxies) {
    holders.set(`root proxy ${each.proxy?.id}`, each);
    // If `notBeforeMs` is missing, the reported expiry may be stale, because the agent may have renewed since. Skip
    // such a tunnel rather than report it as overdue.
    for (const tunnel of each.tunnels)
      if (tunnel.notBeforeMs !== undefined || tunnel.notAfterMs - clockMs >= RENEWAL_OVERDUE_MS)
        holders.set(`agent ${nameOf(tunnel)}`, tunnel);
  }
  return [...holders]
    .filter(([, { notAfterMs }]) => notAfterMs > 0n)
    .map(([what, { notAfterMs, notBeforeMs = notAfterMs }]) => ({
      what,
      leftMs: Number(notAfterMs - clockMs),
      warningMs: Math.max(RENEWAL_OVERDUE_MS, findWarningMs(Number(notAfterMs - notBeforeMs))),
    }))
    .toSorted((a, b) => a.leftMs - b.leftMs);
}

function checkCertificates(ends: Expiries): readonly Finding[] {
  const [first] = ends;
  const overdue = ends.filter(({ leftMs, warningMs }) => leftMs < warningMs);
  if (first !== undefined && overdue.length === 0)
    return [
      passed('certificates', `all ${ends.length} are valid for at least ${formatApproximateDuration(first.leftMs)}`),
    ];
  return overdue.map(({ what, leftMs }) => {
    const span = formatApproximateDuration(Math.abs(leftMs));
    const cause = `the certificate of ${what} ${leftMs > 0 ? `expires in ${span}` : `expired ${span} ago`} and was not renewed`;
    return found('certificate-expiring', { what: 'certificate', cause, subjects: [what] });
  });
}

function* checkLeaves({ leaves, absences, conflicts }: StatusMatrix): Generator<Finding> {
  if (leaves.length === 0 && absences.length === 0) yield found('no-sites', { what: 'sites', cause: NO_SITES_MESSAGE });
  for (const each of leaves) {
    const { leaf, agents, unclaimed } = each;
    const what = `leaf ${leaf}`;
    const count = `${agents.length} ${agents.length === 1 ? 'agent' : 'agents'}`;
    if (unclaimed.length === 0) yield passed(what, `${count}, connected to ${describeNeededProxies([each])}`);
    for (const proxy of unclaimed) {
      const cause = `${count}, none connected to ${explainUnclaimed(each, proxy)}`;
      yield found('tunnel-missing', { what, cause, subjects: [leaf] });
    }
  }
  for (const { leaf, agent, text, cause, identities } of absences) {
    const name = agent === '' ? leaf : `${leaf}/${agent}`;
    const finding = found('machine-offline', {
      what: `${agent === '' ? 'leaf' : 'agent'} ${name}`,
      cause: text,
      remedy: [
        'start it or check its log',
        suggest(
          'see-machines',
          '--pending',
          'if it may be waiting for approval,',
          'to see whether it waits for approval: xylem machines ls --pending',
        ),
        suggest(
          'remove-machine',
          name,
          'if it was decommissioned,',
          `if it was decommissioned: xylem machines rm ${name}`,
        ),
      ],
      subjects: identities.map((identity) => `${leaf}/${identity.split('/').at(-1)}`),
    });
    yield { ...finding, explanation: { cause, remedies: finding.explanation?.remedies ?? [] } };
  }
  for (const { node, leaf, text } of conflicts)
    yield found('node-conflict', { what: `node ${node}.${leaf}`, cause: text });
}

/**
 * Lists closed and locked nodes, because these restrictions can explain a refused connection. They count as passed
 * checks, because the nodes' owners chose them.
 */
function* listRestrictedNodes({ proxies }: access.GetStatusResponse): Generator<Finding> {
  const offered = proxies
    .flatMap(({ tunnels }) => tunnels)
    .flatMap(({ leaf, nodes }) => nodes.map((node) => ({ ...node, leaf })));
  for (const [restriction, nodes] of Map.groupBy(offered, (node) => node.restriction)) {
    if (restriction === undefined) continue;
    const names = [...new Set(nodes.map(({ name, leaf }) => `${name}.${leaf}`))];
    const more = names.length > MAX_RESTRICTED_NODES ? `; ${suggest('see-nodes').text}` : '';
    const hint =
      restriction === 'locked'
        ? '; to reach these nodes, run xylem login --sign-with KEY, with a key that the owner lists'
        : '';
    yield passed('nodes', `${restriction} by their owners: ${formatNames(names, MAX_RESTRICTED_NODES)}${more}${hint}`);
  }
}
