import { useComputed, useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { buildMatrix, formatApproximateDuration } from '@xylem/status';
import type { MatrixCell, LeafRows, StatusMatrix, ProxyColumn, CellState } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { useLive } from '../live.ts';
import { mayAudit } from '../session.ts';
import { describeAbsence, formatCount, formatMachineName, linkToMachine } from '../sites/sites.ts';
import { Search } from '../ui/search.tsx';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import type { Severity } from '../ui/state.tsx';
import { LatestChanges } from './changes.tsx';

/** Limits the rendered sites to keep the table responsive. Search finds the rest. */
const MAX_SITES = 50;

/** The selected cell, identified by leaf cluster, agent and root proxy. */
interface Selected {
  readonly selected: Signal<string>;
}

export function MeshScreen() {
  const status = useLive(AccessService.getStatus);
  const matrix = useComputed(() => status.value && buildMatrix(status.value)).value;
  const [selected, search] = [useSignal(''), useSignal('')];
  const { absent = [], changes, omission } = status.value ?? {};
  return (
    <Screen
      title="Mesh"
      note={matrix && <MeshSummary {...matrix} />}
      tools={<Search label="Search sites" text={search} />}
    >
      {omission !== undefined && (
        <p class="remark">The machines that have been offline longest are listed only under Machines.</p>
      )}
      {matrix === undefined ? (
        <LoadingIndicator what="the mesh" />
      ) : (
        <div class="mesh">
          <Grid matrix={matrix} absent={absent} search={search.value} selected={selected} />
          <div>
            {matrix.leaves.length > 0 && <CellDetails leaves={matrix.leaves} selected={selected} />}
            {mayAudit() && <LatestChanges changes={changes} />}
          </div>
        </div>
      )}
    </Screen>
  );
}

function MeshSummary({ leaves, proxies, absences }: StatusMatrix) {
  const silent = proxies.filter(({ silence }) => silence !== '').length;
  if (silent > 0)
    return <State mood="bad">{silent === 1 ? 'A root proxy is' : `${silent} root proxies are`} not responding</State>;
  const sites = absences.filter(({ agent }) => agent === '');
  const [first, ...others] = sites.length > 0 ? sites : absences;
  if (first !== undefined) {
    const name = first.agent === '' ? first.leaf : formatMachineName(first);
    const subject =
      others.length === 0
        ? `${name} is`
        : `${formatCount(others.length + 1, sites.length > 0 ? 'site' : 'machine')} are`;
    return <State mood={sites.length > 0 ? 'bad' : 'partly'}>{subject} offline</State>;
  }
  const gaps = leaves.reduce((total, { unclaimed }) => total + unclaimed.length, 0);
  if (gaps > 0) return <State mood="partly">{gaps === 1 ? 'One tunnel is' : `${gaps} tunnels are`} missing</State>;
  const isPartial = leaves.some(({ agents }) =>
    agents.some(({ cells }) => cells.some(({ state }) => state === 'unused')),
  );
  return leaves.length === 0 ? null : (
    <State mood="good">Every site is connected to {isPartial ? 'its root proxies' : 'every root proxy'}</State>
  );
}

interface GridProps extends Selected {
  readonly matrix: StatusMatrix;
  readonly absent: readonly access.KnownAgent[];
  readonly search: string;
}

function Grid({ matrix: { leaves, proxies, absences }, absent, search, selected }: GridProps) {
  if (leaves.length + absent.length === 0) {
    return (
      <Empty title="No site is connected yet">
        <p>Each site's agent opens tunnels to the root proxies. The tunnels appear here.</p>
        <a class="button" href="/">
          Go to Sites
        </a>
      </Empty>
    );
  }
  const offline = Map.groupBy(absent, ({ leaf }) => leaf);
  const away = absences.flatMap(({ leaf, agent }) => (agent === '' ? { leaf, agents: [], unclaimed: [] } : []));
  const countProblems = ({ leaf, unclaimed }: LeafRows): number => unclaimed.length + (offline.get(leaf)?.length ?? 0);
  // Sites with problems come first. Offline sites have their own limit, so that they cannot push out the others.
  const groups = [leaves.toSorted((a, b) => countProblems(b) - countProblems(a)), away].map((group) =>
    group.filter(({ leaf }) => leaf.includes(search.trim().toLowerCase())),
  );
  const shown = groups.flatMap((group) => group.slice(0, MAX_SITES));
  const hidden = groups.flat().length - shown.length;
  if (shown.length === 0) return <Empty title={`No sites match “${search}”`}> </Empty>;
  return (
    <div class="scroll" tabIndex={0} role="region" aria-label="Agents and root proxies">
      <table onKeyDown={moveFocus}>
        <thead>
          <tr>
            <th scope="col">Machine</th>
            {proxies.map((column) => (
              <Column key={column.proxy} column={column} />
            ))}
          </tr>
        </thead>
        {shown.map((leaf) => (
          <SiteRows
            key={leaf.leaf}
            {...leaf}
            offline={offline.get(leaf.leaf) ?? []}
            columns={proxies.length}
            selected={selected}
          />
        ))}
      </table>
      {hidden > 0 && <p class="more">{formatCount(hidden, 'more site')}. Search to find them.</p>}
    </div>
  );
}

function Column({ column: { proxy, draining, silence, openConnections } }: { readonly column: ProxyColumn }) {
  const note = silence !== '' ? 'not responding' : draining ? 'draining' : `${openConnections} open`;
  return (
    <th scope="col">
      {proxy} <small>{note}</small>
    </th>
  );
}

interface SiteRowsProps extends LeafRows, Selected {
  readonly offline: readonly access.KnownAgent[];
  readonly columns: number;
}

function SiteRows({ leaf, agents, offline, columns, selected }: SiteRowsProps) {
  const isGroup = agents.length + offline.length > 1;
  const heading = ({ agent, version }: Pick<access.KnownAgent, 'agent' | 'version'>) => (
    <th scope="row">
      <a href={linkToMachine({ leaf, agent })}>{isGroup ? agent : formatMachineName({ leaf, agent })}</a>{' '}
      <small class="dim" title="Agent version">
        {version}
      </small>
    </th>
  );
  return (
    <tbody>
      {isGroup && (
        <tr class="leaf">
          <th scope="rowgroup" colSpan={columns + 1}>
            {leaf}
          </th>
        </tr>
      )}
      {agents.map((row) => (
        <tr key={row.agent} class={isGroup ? undefined : 'leaf'}>
          {heading(row)}
          {row.cells.map((cell) => (
            <td key={cell.proxy}>
              <CellButton name={`${leaf} ${cell.agent} ${cell.proxy}`} cell={cell} selected={selected} />
            </td>
          ))}
        </tr>
      ))}
      {offline.map((machine) => (
        <tr key={machine.agent} class={isGroup ? undefined : 'leaf'}>
          {heading(machine)}
          <td colSpan={columns}>
            <State mood="bad">{describeAbsence({ agent: machine.agent, offline: machine })?.state}</State>
          </td>
        </tr>
      ))}
    </tbody>
  );
}

function CellButton({ name, cell, selected }: Selected & { readonly name: string; readonly cell: MatrixCell }) {
  const { word, mood } = CELL_LABELS[cell.state];
  const isSelected = selected.value === name;
  return (
    <button
      type="button"
      class={`cell ${mood}`}
      aria-pressed={isSelected}
      onClick={() => (selected.value = isSelected ? '' : name)}
    >
      <State mood={mood}>{word}</State>
      <small>
        {cell.via === '' ? (cell.ageMs > 0 ? formatApproximateDuration(cell.ageMs) : ' ') : `via ${cell.via}`}
      </small>
    </button>
  );
}

function CellDetails({ leaves, selected }: Selected & { readonly leaves: readonly LeafRows[] }) {
  const [leafName, agent, proxy] = selected.value.split(' ');
  const leaf = leaves.find((candidate) => candidate.leaf === leafName);
  const cell = leaf?.agents.find((row) => row.agent === agent)?.cells.find((candidate) => candidate.proxy === proxy);
  return (
    <aside class="story" aria-live="polite">
      {leaf === undefined || cell === undefined ? (
        <p class="dim">Select a cell for details.</p>
      ) : (
        <>
          <h2>
            {leaf.leaf} / {cell.agent} and {cell.proxy}
          </h2>
          {describeCell(leaf, cell).map((sentence) => (
            <p key={sentence}>{sentence}</p>
          ))}
        </>
      )}
    </aside>
  );
}

/** Moves the focus between cells with the arrow keys. */
function moveFocus(event: KeyboardEvent): void {
  const steps: Readonly<Record<string, readonly [number, number]>> = {
    ArrowLeft: [0, -1],
    ArrowRight: [0, 1],
    ArrowUp: [-1, 0],
    ArrowDown: [1, 0],
  };
  const step = steps[event.key];
  const from = event.target instanceof Element ? event.target.closest('td') : null;
  const row = from?.parentElement;
  if (step === undefined || !(from instanceof HTMLTableCellElement) || !(row instanceof HTMLTableRowElement)) return;
  event.preventDefault();
  const rows = [...(row.closest('table')?.querySelectorAll<HTMLTableRowElement>('tbody tr:has(td button)') ?? [])];
  rows[rows.indexOf(row) + step[0]]?.cells[from.cellIndex + step[1]]?.querySelector('button')?.focus();
}

/** The label and colour of each cell state. */
const CELL_LABELS: Readonly<Record<CellState, { readonly word: string; readonly mood: Severity }>> = {
  claimed: { word: 'Active', mood: 'good' },
  provisional: { word: 'Active', mood: 'good' },
  standby: { word: 'Spare', mood: 'none' },
  draining: { word: 'Draining', mood: 'partly' },
  seeking: { word: 'Connecting', mood: 'partly' },
  backoff: { word: 'Retrying', mood: 'bad' },
  gone: { word: 'Removed', mood: 'none' },
  unused: { word: 'Not needed', mood: 'none' },
  unknown: { word: 'Not discovered', mood: 'none' },
};

/** Describes an agent's state at one root proxy, one sentence per fact. */
function describeCell({ leaf, unclaimed }: LeafRows, cell: MatrixCell): readonly string[] {
  const { agent, proxy, via, why, openConnections, ageMs, state } = cell;
  const since = ageMs > 0 ? ` for ${formatApproximateDuration(ageMs)}` : '';
  return [
    describeState(state, agent, proxy, leaf, since),
    via === ''
      ? ''
      : `The tunnel is relayed through root proxy ${via}, which the load balancer chose. ${agent} switches to a direct tunnel when it can.`,
    why === '' ? '' : `${agent} reports: ${why}.`,
    openConnections === 0
      ? ''
      : `It has ${openConnections} open ${openConnections === 1 ? 'connection' : 'connections'}.`,
    unclaimed.includes(proxy)
      ? `Users connected to root proxy ${proxy} still reach ${leaf} through another root proxy.`
      : '',
  ].filter((sentence) => sentence !== '');
}

function describeState(state: CellState, agent: string, proxy: string, leaf: string, since: string): string {
  switch (state) {
    case 'claimed':
    case 'provisional':
      return `${agent} has been the active agent at root proxy ${proxy}${since}.`;
    case 'standby':
      return `${agent} has been a spare at root proxy ${proxy}${since}, and takes over if the active agent of ${leaf} disconnects from that root proxy.`;
    case 'draining':
      return `${agent} is shutting down its tunnel to root proxy ${proxy} and accepts no new connections through it.`;
    case 'seeking':
      return `${agent} has discovered root proxy ${proxy} and is connecting to it.`;
    case 'backoff':
      return `${agent} could not connect to root proxy ${proxy} and will retry.`;
    case 'gone':
      return `Root proxy ${proxy} has left the root cluster.`;
    case 'unused':
      return `${agent} connects to only some root proxies. Root proxy ${proxy} forwards connections to one of those root proxies.`;
    case 'unknown':
      return `${agent} has not discovered root proxy ${proxy} yet. It will do so when it next receives the list of root proxies.`;
  }
}
