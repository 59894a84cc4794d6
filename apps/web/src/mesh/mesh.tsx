import { signal } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status';
import type { AgentRow, MatrixCell, LeafRows, StatusMatrix, ProxyColumn, CellState } from '@xylem/status';
import { matrix, sites } from '../live.ts';
import type { Site } from '../sites/sites.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import type { Severity } from '../ui/state.tsx';

/** The selected cell, identified by leaf cluster, agent and root proxy. */
const chosen = signal('');

export function MeshScreen() {
  const known = matrix.value;
  return (
    <Screen title="Mesh" note={sites.value?.length ? known && <Whole matrix={known} /> : ''}>
      {known === undefined ? <LoadingIndicator what="the mesh" /> : <Grid matrix={known} />}
    </Screen>
  );
}

/** Returns the sites that have no connected agent. */
function awaySites(): readonly Site[] {
  return sites.value?.filter(({ absence }) => absence !== undefined) ?? [];
}

function Whole({ matrix: { complete, leaves, proxies } }: { readonly matrix: StatusMatrix }) {
  const away = awaySites();
  const [first] = away;
  if (complete && first === undefined) return <State mood="good">Every site is connected to every root proxy</State>;
  const silent = proxies.filter(({ silence }) => silence !== '').length;
  const gaps = leaves.reduce((total, { unclaimed }) => total + unclaimed.length, 0);
  if (silent > 0)
    return <State mood="bad">{silent === 1 ? 'A root proxy does' : `${silent} root proxies do`} not answer</State>;
  if (first !== undefined)
    return (
      <State mood="bad">{away.length === 1 ? `${first.name} is offline` : `${away.length} sites are offline`}</State>
    );
  return <State mood="partly">{gaps === 1 ? 'One tunnel is missing' : `${gaps} tunnels are missing`}</State>;
}

function Grid({ matrix: { leaves, proxies } }: { readonly matrix: StatusMatrix }) {
  const away = awaySites();
  if (leaves.length + away.length === 0) {
    return (
      <Empty title="No site is connected yet">
        <p>The agent of a site dials until it has a tunnel to every root proxy. You can watch it here.</p>
        <a class="button" href="/">
          Go to Sites
        </a>
      </Empty>
    );
  }
  return (
    <div class="mesh">
      <div class="scroll" tabIndex={0} role="region" aria-label="Agents and root proxies">
        <table onKeyDown={moveFocus}>
          <thead>
            <tr>
              <th scope="col">Agent</th>
              {proxies.map((column) => (
                <Column key={column.proxy} column={column} />
              ))}
            </tr>
          </thead>
          {leaves.map((leaf) => (
            <tbody key={leaf.leaf}>
              <tr class="leaf">
                <th scope="rowgroup" colSpan={proxies.length + 1}>
                  {leaf.leaf}
                </th>
              </tr>
              {leaf.agents.map((row) => (
                <Row key={row.agent} leaf={leaf} row={row} />
              ))}
            </tbody>
          ))}
          {away.map(({ name, absence }) => (
            <tbody key={name}>
              <tr class="leaf">
                <th scope="row">{name}</th>
                <td colSpan={proxies.length}>
                  <State mood="bad">{absence?.state}</State>
                </td>
              </tr>
            </tbody>
          ))}
        </table>
      </div>
      <Story leaves={leaves} />
    </div>
  );
}

function Column({ column: { proxy, draining, silence, openConnections } }: { readonly column: ProxyColumn }) {
  const note = silence !== '' ? 'does not answer' : draining ? 'is leaving' : `${openConnections} open`;
  return (
    <th scope="col">
      {proxy} <small>{note}</small>
    </th>
  );
}

function Row({ leaf, row }: { readonly leaf: LeafRows; readonly row: AgentRow }) {
  return (
    <tr>
      <th scope="row">{row.agent}</th>
      {row.cells.map((cell) => (
        <td key={cell.proxy}>
          <CellButton name={`${leaf.leaf} ${cell.agent} ${cell.proxy}`} cell={cell} />
        </td>
      ))}
    </tr>
  );
}

function CellButton({ name, cell }: { readonly name: string; readonly cell: MatrixCell }) {
  const { word, mood } = LOOK[cell.state];
  const isChosen = chosen.value === name;
  return (
    <button
      type="button"
      class={`cell ${mood}`}
      aria-pressed={isChosen}
      onClick={() => (chosen.value = isChosen ? '' : name)}
    >
      <State mood={mood}>{word}</State>
      <small>
        {cell.via === '' ? (cell.ageMs > 0 ? formatApproximateDuration(cell.ageMs) : ' ') : `via ${cell.via}`}
      </small>
    </button>
  );
}

function Story({ leaves }: { readonly leaves: readonly LeafRows[] }) {
  const [leafName, agent, proxy] = chosen.value.split(' ');
  const leaf = leaves.find((candidate) => candidate.leaf === leafName);
  const cell = leaf?.agents.find((row) => row.agent === agent)?.cells.find((candidate) => candidate.proxy === proxy);
  return (
    <aside class="story" aria-live="polite">
      {leaf === undefined || cell === undefined ? (
        <p class="dim">Choose a cell to read what it means.</p>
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
  const rows = [...(row.closest('table')?.querySelectorAll<HTMLTableRowElement>('tbody tr:not(.leaf)') ?? [])];
  rows[rows.indexOf(row) + step[0]]?.cells[from.cellIndex + step[1]]?.querySelector('button')?.focus();
}

/** The label and colour of each cell state. */
const LOOK: Readonly<Record<CellState, { readonly word: string; readonly mood: Severity }>> = {
  claimed: { word: 'Serves', mood: 'good' },
  provisional: { word: 'Serves', mood: 'good' },
  standby: { word: 'Stands by', mood: 'none' },
  draining: { word: 'Finishing', mood: 'partly' },
  seeking: { word: 'Looking for it', mood: 'partly' },
  backoff: { word: 'Tries again', mood: 'bad' },
  gone: { word: 'Gone', mood: 'none' },
  unknown: { word: 'Not discovered', mood: 'none' },
};

/** Describes an agent's state at one root proxy, one sentence per fact. */
function describeCell({ leaf, unclaimed }: LeafRows, cell: MatrixCell): readonly string[] {
  const { agent, proxy, via, why, openConnections, ageMs, state } = cell;
  const since = ageMs > 0 ? ` for ${formatApproximateDuration(ageMs)}` : '';
  return [
    meaning(state, agent, proxy, leaf, since),
    via === ''
      ? ''
      : `The tunnel is relayed through ${via}, which the load balancer chose. ${agent} switches to a direct tunnel when it can.`,
    why === '' ? '' : `${agent} says: ${why}.`,
    openConnections === 0
      ? ''
      : `It carries ${openConnections} open ${openConnections === 1 ? 'connection' : 'connections'}.`,
    unclaimed.includes(proxy) ? `Users connected to ${proxy} still reach ${leaf} through another root proxy.` : '',
  ].filter((sentence) => sentence !== '');
}

function meaning(state: CellState, agent: string, proxy: string, leaf: string, since: string): string {
  switch (state) {
    case 'claimed':
    case 'provisional':
      return `${agent} has served the users of ${proxy}${since}.`;
    case 'standby':
      return `${agent} has had a tunnel to ${proxy}${since}, and takes over when the agent that serves ${leaf} there is lost.`;
    case 'draining':
      return `${agent} is draining at ${proxy} and accepts no new connections.`;
    case 'seeking':
      return `${agent} has discovered ${proxy} and is connecting to it.`;
    case 'backoff':
      return `${agent} could not connect to ${proxy} and will retry.`;
    case 'gone':
      return `${proxy} has left the root cluster.`;
    case 'unknown':
      return `${agent} has not discovered ${proxy} yet. It will with the next membership update.`;
  }
}
