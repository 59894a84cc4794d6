import { printable } from '@xylem/base';
import { NO_LEAVES, buildMatrix, duration, explainUnclaimed } from '@xylem/status';
import type { Matrix } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { checkClocks } from './doctor-clocks.ts';
import { writeFindings } from './doctor-writes.ts';
import type { Finding } from './doctor-finding.ts';

type Found = (finding: Finding) => void;

/** Services renew at half life. */
const RENEWAL_OVERDUE_MS = 2 * 60_000;

/**
 * Looks at everything that one root proxy knows: what stands behind it, clocks, certificates, root proxies, each site.
 *
 * @param aheadMs This machine's clock against the root proxy's.
 */
export function diagnoseMesh(status: access.GetStatusResponse, aheadMs: number, found: Found): void {
  const matrix = buildMatrix(status);
  const ends = certificatesOf(status);
  checkControl(status, ends, found);
  for (const finding of writeFindings(status)) found(finding);
  for (const finding of checkClocks(status, aheadMs)) found(finding);
  checkCertificates(ends, found);
  for (const { proxy, silence } of matrix.proxies) {
    if (silence !== '') found({ state: 'warn', what: `root proxy ${printable(proxy)}`, text: printable(silence) });
  }
  checkLeaves(matrix, found);
}

function checkControl(
  { control, answeredBy, registryConnected }: access.GetStatusResponse,
  ends: Ends,
  found: Found,
): void {
  const proxy = printable(answeredBy);
  const registry = printable(control?.registry ?? '');
  const storeSilentMs = Number(control?.storeSilentMs ?? 0n);
  // `writeFindings` reports it, with its cause.
  const isUnwritable = control?.problems.some(({ component }) => component === 'store') === true;
  if (registryConnected && storeSilentMs === 0) {
    found({ state: 'ok', what: 'registry', text: `${registry === '' ? 'one' : registry} answers ${proxy}` });
    if (!isUnwritable) found({ state: 'ok', what: 'store', text: 'it answers the registry' });
    return;
  }
  const dialsForMs = Number(control?.dialsForMs ?? 0n);
  const [first] = ends;
  const goesOn = [
    dialsForMs > 0 ? `new connections for ${duration(dialsForMs)}` : 'no new connections',
    ...(first === undefined ? [] : [`open ones for ${duration(first.leftMs)}`]),
  ].join(', ');
  const meanwhile = `meanwhile there are ${goesOn}; logins and joins wait`;
  if (registryConnected) {
    const text = `it has not answered ${registry} for ${duration(storeSilentMs)}; start etcd, or see the registry's log; ${meanwhile}`;
    return found({ state: 'fail', what: 'store', text });
  }
  const why = printable(control?.detail ?? '');
  const isStore = why.includes('store-unavailable');
  const silent = `none has answered ${proxy} for ${duration(Number(control?.registrySilentMs ?? 0n))}`;
  const remedy = isStore ? 'start etcd' : 'start the registry';
  const text = `${silent}${why === '' ? '' : ` (${why})`}; ${remedy}; ${meanwhile}`;
  found({ state: 'fail', what: isStore ? 'store' : 'registry', text });
}

type Ends = readonly { readonly what: string; readonly leftMs: number }[];

/** The first that ends comes first. */
function certificatesOf({ proxies, clockMs }: access.GetStatusResponse): Ends {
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

function checkCertificates(ends: Ends, found: Found): void {
  const [first] = ends;
  if (first === undefined) return;
  const overdue = ends.filter(({ leftMs }) => leftMs < RENEWAL_OVERDUE_MS);
  for (const { what, leftMs } of overdue) {
    const end = leftMs > 0 ? `ends in ${duration(leftMs)}` : `ended ${duration(-leftMs)} ago`;
    const text = `that of ${printable(what)} ${end} and was not renewed; its log says why`;
    found({ state: 'warn', what: 'certificate', text });
  }
  if (overdue.length > 0) return;
  const text = `${ends.length} are good, for ${duration(first.leftMs)} at least`;
  found({ state: 'ok', what: 'certificates', text });
}

function checkLeaves({ leaves, absences, conflicts }: Matrix, found: Found): void {
  if (leaves.length === 0 && absences.length === 0) {
    const remedy = 'an administrator adds agents by xylem tokens add, and nodes for you by xylem policy set';
    found({ state: 'warn', what: 'leaf clusters', text: `${NO_LEAVES}; ${remedy}` });
  }
  for (const each of leaves) {
    const { leaf, agents, unclaimed } = each;
    const what = `leaf ${printable(leaf)}`;
    const count = `${agents.length} ${agents.length === 1 ? 'agent' : 'agents'}`;
    if (unclaimed.length === 0) found({ state: 'ok', what, text: `${count}, every live root proxy claimed` });
    for (const proxy of unclaimed)
      found({ state: 'warn', what, text: `${count}, none holds ${explainUnclaimed(each, proxy)}` });
  }
  for (const { leaf, agent, text, identities } of absences) {
    const what = agent === '' ? `leaf ${leaf}` : `agent ${leaf}/${agent}`;
    const remedy = `start it, or look at its log; if it is gone for good: ${identities.map((name) => `xylem identities revoke ${name}`).join('; ')}`;
    found({ state: 'warn', what: printable(what), text: printable(`${text}; ${remedy}`) });
  }
  for (const { node, leaf, text } of conflicts) {
    const remedy = 'a dial goes to one of them; make the lists equal, or give each node a name of its own';
    found({ state: 'warn', what: printable(`node ${node}.${leaf}`), text: printable(`${text}; ${remedy}`) });
  }
}
