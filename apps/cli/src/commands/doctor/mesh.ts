import { escapeUnprintable } from '@xylem/base';
import {
  NO_SITES_MESSAGE,
  buildMatrix,
  formatApproximateDuration,
  describeNeededProxies,
  explainUnclaimed,
} from '@xylem/status';
import type { StatusMatrix } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { legacyControlPlaneReason } from '@xylem/client/compat/legacy-reasons';
import type { Finding } from '@xylem/client/terminal/finding';
import { checkClocks } from './clocks.ts';
import { checkWebCertificate } from './web-certificate.ts';
import { findWriteFailures } from './writes.ts';

type Found = (finding: Finding) => void;

/**
 * A certificate with less remaining validity than this indicates that renewal is failing, because services normally
 * renew halfway through the lifetime.
 */
const RENEWAL_OVERDUE_MS = 2 * 60_000;
const MAX_RESTRICTED_NODES = 10;

/**
 * Checks the registry, store, clocks, certificates, root proxies and sites, using one root proxy's status report.
 *
 * @param aheadMs How far the local clock is ahead of the root proxy's.
 */
export function diagnoseMesh(status: access.GetStatusResponse, aheadMs: number, found: Found): void {
  const matrix = buildMatrix(status);
  const ends = certificateExpiries(status);
  checkControl(status, ends, found);
  for (const finding of findWriteFailures(status)) found(finding);
  listRestrictedNodes(status, found);
  for (const finding of checkClocks(status, aheadMs)) found(finding);
  checkCertificates(ends, found);
  const now = Number(status.clockMs);
  for (const finding of checkWebCertificate(status.control?.webCertificate, now)) found(finding);
  for (const { proxy, webCertificate } of status.proxies) {
    for (const finding of checkWebCertificate(webCertificate, now, proxy?.id ?? '')) found(finding);
  }
  for (const { proxy, silence } of matrix.proxies) {
    if (silence !== '')
      found({ state: 'warn', what: `root proxy ${escapeUnprintable(proxy)}`, text: escapeUnprintable(silence) });
  }
  checkLeaves(matrix, found);
  checkContestedNames(status, found);
}

function checkContestedNames({ proxies }: access.GetStatusResponse, found: Found): void {
  const active = proxies.flatMap(({ tunnels }) => tunnels).filter(({ state }) => state !== 'draining');
  for (const [name, tunnels] of Map.groupBy(active, ({ leaf, agent }) => escapeUnprintable(`${leaf}/${agent}`))) {
    // Two agents with a tunnel limit may never meet at one root proxy.
    const machines = new Set(tunnels.flatMap(({ nodes }) => nodes.flatMap(({ machine }) => machine || [])));
    if (machines.size < 2 && !tunnels.some(({ contested }) => contested)) continue;
    const remedy = `stop one, or join the right machine again with a token from: xylem machines replace ${name}`;
    const text = `two running agents have this name, so connections may reach the wrong machine; ${remedy}`;
    found({ state: 'fail', what: `agent ${name}`, text });
  }
}

function checkControl(
  { control, answeredBy, registryConnected }: access.GetStatusResponse,
  ends: Expiries,
  found: Found,
): void {
  const proxy = escapeUnprintable(answeredBy);
  const registry = escapeUnprintable(control?.registry ?? '');
  const storeSilentMs = Number(control?.storeSilentMs ?? 0n);
  // An unwritable store is reported separately, with its cause.
  const isUnwritable = control?.problems.some(({ component }) => component === 'store') === true;
  if (registryConnected && storeSilentMs === 0) {
    found({
      state: 'ok',
      what: 'registry',
      text: `${registry === '' ? 'a registry' : registry} is connected to ${proxy}`,
    });
    if (!isUnwritable) found({ state: 'ok', what: 'store', text: 'reachable from the registry' });
    return;
  }
  const dialsForMs = Number(control?.dialsForMs ?? 0n);
  const [first] = ends;
  const remainingService = [
    dialsForMs > 0 ? `new connections work for ${formatApproximateDuration(dialsForMs)}` : 'new connections fail',
    ...(first === undefined ? [] : [`open connections stay up for ${formatApproximateDuration(first.leftMs)}`]),
  ].join(', ');
  const meanwhile = `during the outage, ${remainingService}; users cannot log in and machines cannot join`;
  if (registryConnected) {
    const text = `the store has not responded to ${registry} for ${formatApproximateDuration(storeSilentMs)}; start etcd, or see the registry's log; ${meanwhile}`;
    return found({ state: 'fail', what: 'store', text });
  }
  const why = escapeUnprintable(control?.detail ?? '');
  const isStore = (control?.reason || legacyControlPlaneReason(why)) === 'store-unavailable';
  const silent = `no registry has responded to ${proxy} for ${formatApproximateDuration(Number(control?.registrySilentMs ?? 0n))}`;
  const remedy = isStore
    ? 'start etcd, unless the registry names another remedy'
    : 'start the registry, or see its log for why it does not start; xylem server restarts its own, and logs to journalctl -u xylem-server or its terminal';
  const text = `${silent}${why === '' ? '' : ` (${why})`}; ${remedy}; ${meanwhile}`;
  found({ state: 'fail', what: isStore ? 'store' : 'registry', text });
}

type Expiries = readonly { readonly what: string; readonly leftMs: number }[];

/** Returns the remaining validity of each service certificate, shortest first. */
function certificateExpiries({ proxies, clockMs }: access.GetStatusResponse): Expiries {
  const ends = new Map<string, bigint>();
  for (const { proxy, notAfterMs, tunnels } of proxies) {
    ends.set(`root proxy ${proxy?.id}`, notAfterMs);
    for (const { leaf, agent, notAfterMs: end } of tunnels) ends.set(`agent ${leaf}/${agent}`, end);
  }
  return [...ends]
    .filter(([, end]) => end > 0n)
    .map(([what, end]) => ({ what, leftMs: Number(end - clockMs) }))
    .toSorted((a, b) => a.leftMs - b.leftMs);
}

function checkCertificates(ends: Expiries, found: Found): void {
  const [first] = ends;
  if (first === undefined) return;
  const overdue = ends.filter(({ leftMs }) => leftMs < RENEWAL_OVERDUE_MS);
  for (const { what, leftMs } of overdue) {
    const end =
      leftMs > 0
        ? `expires in ${formatApproximateDuration(leftMs)}`
        : `expired ${formatApproximateDuration(-leftMs)} ago`;
    const text = `the certificate of ${escapeUnprintable(what)} ${end} and was not renewed; check that service's log`;
    found({ state: 'warn', what: 'certificate', text });
  }
  if (overdue.length > 0) return;
  const text = `all ${ends.length} are valid for at least ${formatApproximateDuration(first.leftMs)}`;
  found({ state: 'ok', what: 'certificates', text });
}

function checkLeaves({ leaves, absences, conflicts }: StatusMatrix, found: Found): void {
  if (leaves.length === 0 && absences.length === 0) {
    const remedy = 'an administrator can add agents with xylem tokens add and grant access with xylem policy set';
    found({ state: 'warn', what: 'sites', text: `${NO_SITES_MESSAGE}; ${remedy}` });
  }
  for (const each of leaves) {
    const { leaf, agents, unclaimed } = each;
    const what = `leaf ${escapeUnprintable(leaf)}`;
    const count = `${agents.length} ${agents.length === 1 ? 'agent' : 'agents'}`;
    if (unclaimed.length === 0)
      found({ state: 'ok', what, text: `${count}, connected to ${describeNeededProxies([each])}` });
    for (const proxy of unclaimed)
      found({ state: 'warn', what, text: `${count}, none connected to ${explainUnclaimed(each, proxy)}` });
  }
  for (const { leaf, agent, text } of absences) {
    const what = agent === '' ? `leaf ${leaf}` : `agent ${leaf}/${agent}`;
    const remedy = `start it or check its log; to see whether it waits for approval: xylem machines ls --pending; if it was decommissioned: xylem machines rm ${agent === '' ? leaf : `${leaf}/${agent}`}`;
    found({ state: 'warn', what: escapeUnprintable(what), text: escapeUnprintable(`${text}; ${remedy}`) });
  }
  for (const { node, leaf, text } of conflicts) {
    const remedy =
      'a connection may be routed to any of these agents; make the node lists identical, or give each node a unique name';
    found({
      state: 'warn',
      what: escapeUnprintable(`node ${node}.${leaf}`),
      text: escapeUnprintable(`${text}; ${remedy}`),
    });
  }
}

/** A closed or locked node is its owner's choice and no fault, but it explains a refusal. */
function listRestrictedNodes({ proxies }: access.GetStatusResponse, found: Found): void {
  const offered = proxies
    .flatMap(({ tunnels }) => tunnels)
    .flatMap(({ leaf, nodes }) => nodes.map((node) => ({ ...node, leaf })));
  for (const [restriction, nodes] of Map.groupBy(offered, (node) => node.restriction)) {
    if (restriction === undefined) continue;
    const names = [...new Set(nodes.map(({ name, leaf }) => `${name}.${leaf}`))];
    const more =
      names.length > MAX_RESTRICTED_NODES ? ` and ${names.length - MAX_RESTRICTED_NODES} more; see: xylem ls` : '';
    const text = `${restriction} by their owners: ${names.slice(0, MAX_RESTRICTED_NODES).join(', ')}${more}`;
    const hint =
      restriction === 'locked' ? '; they need xylem login --sign-with KEY, with a key that the owner lists' : '';
    found({ state: 'ok', what: 'nodes', text: escapeUnprintable(text + hint) });
  }
}
