import { compareNames } from '@xylem/base';
import { ProxyState } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { findOfflineEntries, findConflicts } from './absences-and-conflicts.ts';
import type { OfflineEntry, NodeConflict } from './absences-and-conflicts.ts';

/** State of the tunnel between one agent and one root proxy. */
export type CellState =
  | 'claimed'
  /** The claim was granted but has not been recorded in the store yet. */
  | 'provisional'
  | 'standby'
  | 'draining'
  | 'seeking'
  | 'backoff'
  | 'gone'
  /** The agent connects to only some root proxies, and does not need this one. */
  | 'unused'
  /** Neither the root proxy nor the agent has reported a state. */
  | 'unknown';

export interface MatrixCell {
  readonly agent: string;
  readonly proxy: string;
  readonly state: CellState;
  /** The root proxy that relays the tunnel; empty for a direct one. */
  readonly via: string;
  /** The agent's explanation of why it has no claim. Empty if there is no problem. */
  readonly why: string;
  readonly openConnections: number;
  readonly ageMs: number;
}

export interface AgentRow {
  readonly agent: string;
  /** The agent's version. */
  readonly version?: string;
  /** One cell per root proxy, in column order. */
  readonly cells: readonly MatrixCell[];
}

export interface LeafRows {
  readonly leaf: string;
  readonly agents: readonly AgentRow[];
  /** Live root proxies at which this leaf cluster needs a claim, but none of its agents holds one. */
  readonly unclaimed: readonly string[];
}

export interface ProxyColumn {
  readonly proxy: string;
  readonly draining: boolean;
  readonly incarnation: bigint;
  /** Reason why the root proxy's status is unavailable. Empty if it responded. */
  readonly silence: string;
  readonly registryConnected: boolean;
  readonly openConnections: number;
}

/** Tunnel states of all agents at all root proxies. Every list is sorted by name. */
export interface StatusMatrix {
  readonly answeredBy: string;
  /** Membership revision at the root proxy that answered the request. */
  readonly revision: bigint;
  readonly registryConnected: boolean;
  readonly proxies: readonly ProxyColumn[];
  readonly leaves: readonly LeafRows[];
  /** Whether every root proxy responded, and every leaf cluster holds a claim at each live root proxy that it needs. */
  readonly complete: boolean;
  readonly absences: readonly OfflineEntry[];
  readonly conflicts: readonly NodeConflict[];
}

const TUNNEL_STATES: readonly CellState[] = ['claimed', 'provisional', 'standby', 'draining'];
const POOL_STATES: readonly CellState[] = ['seeking', 'backoff', 'standby', 'draining', 'gone'];

interface AgentView {
  readonly tunnels: Map<string, access.TunnelStatus>;
  pool: tunnel.PoolReport | undefined;
  /** Whether the agent connects to only some root proxies. */
  isLimited?: boolean;
}

/** Builds the matrix by merging the root proxies' tunnel lists with the agents' pool reports. */
export function buildMatrix(response: access.GetStatusResponse): StatusMatrix {
  const columns = response.proxies.map(buildColumn).toSorted((a, b) => compareNames(a.proxy, b.proxy));
  const leaves = [...groupAgents(response)]
    .toSorted(([a], [b]) => compareNames(a, b))
    .map(([leaf, agents]) => buildRows(leaf, agents, columns));
  return {
    answeredBy: response.answeredBy,
    revision: response.revision,
    registryConnected: response.registryConnected,
    proxies: columns,
    leaves,
    complete:
      leaves.length > 0 &&
      leaves.every(({ unclaimed }) => unclaimed.length === 0) &&
      columns.every(({ silence }) => silence === ''),
    absences: findOfflineEntries(response.absent, new Set(leaves.map(({ leaf }) => leaf))),
    conflicts: findConflicts(response.proxies.flatMap(({ tunnels }) => tunnels)),
  };
}

function buildColumn(status: access.ProxyStatus): ProxyColumn {
  return {
    proxy: status.proxy?.id ?? '',
    draining: status.proxy?.state === ProxyState.PROXY_STATE_DRAINING,
    incarnation: status.proxy?.incarnation ?? 0n,
    silence: status.answered ? '' : status.detail === '' ? 'did not respond' : status.detail,
    registryConnected: status.registryConnected,
    openConnections: status.openConnections,
  };
}

function groupAgents(response: access.GetStatusResponse): Map<string, Map<string, AgentView>> {
  const leaves = new Map<string, Map<string, AgentView>>();
  for (const status of response.proxies) {
    for (const entry of status.tunnels) {
      const agents = leaves.get(entry.leaf) ?? new Map<string, AgentView>();
      leaves.set(entry.leaf, agents);
      const view: AgentView = agents.get(entry.agent) ?? {
        tunnels: new Map<string, access.TunnelStatus>(),
        pool: undefined,
      };
      agents.set(entry.agent, view);
      const proxy = status.proxy?.id ?? '';
      const known = view.tunnels.get(proxy);
      if (known === undefined || rank(entry.state) < rank(known.state)) view.tunnels.set(proxy, entry);
      view.isLimited ||= entry.tunnelLimit !== undefined;
      if (newer(entry.pool, view.pool)) view.pool = entry.pool;
    }
  }
  return leaves;
}

/**
 * Ranks tunnel states. While an agent replaces a relayed tunnel, it has two tunnels to the same root proxy, and the
 * matrix shows the active one.
 */
function rank(state: string): number {
  const order = ['claimed', 'provisional', 'draining', 'standby'].indexOf(state);
  return order === -1 ? Number.MAX_SAFE_INTEGER : order;
}

/**
 * Compares pool reports by their dial counter, which only increases. Reports can arrive out of order, because an agent
 * sends them over several tunnels.
 */
function newer(report: tunnel.PoolReport | undefined, known: tunnel.PoolReport | undefined): boolean {
  if (report === undefined) return false;
  return known === undefined || report.dialsTotal >= known.dialsTotal;
}

function buildRows(leaf: string, agents: ReadonlyMap<string, AgentView>, columns: readonly ProxyColumn[]): LeafRows {
  const rows = [...agents]
    .toSorted(([a], [b]) => compareNames(a, b))
    .map(([agent, view]) => ({
      agent,
      ...findVersion(view),
      cells: columns.map((column) => buildCell(agent, view, column.proxy)),
    }));
  const held = new Set(
    [...agents.values()].flatMap(({ tunnels }) => [...tunnels].flatMap(([proxy, each]) => (isHeld(each) ? proxy : []))),
  );
  const isNeeded = (index: number): boolean =>
    held.size === 0 || rows.some(({ cells }) => cells[index]?.state !== 'unused' && !isGivenUp(cells[index], agents));
  const unclaimed = columns
    .filter(({ proxy, draining }, index) => !draining && !held.has(proxy) && isNeeded(index))
    .map(({ proxy }) => proxy);
  return { leaf, agents: rows, unclaimed };
}

/** Returns the version on the newest tunnel, because an older one may belong to a process that has been replaced. */
function findVersion({ tunnels }: AgentView): Pick<AgentRow, 'version'> {
  const [newest] = [...tunnels.values()]
    .filter(({ software }) => software)
    .toSorted((a, b) => Number(a.ageMs - b.ageMs));
  return newest?.software === undefined ? {} : { version: newest.software };
}

/**
 * Reports whether the cell is a tunnel that its agent has given up because of its tunnel limit. Such a tunnel remains
 * only for the connections that still use it.
 */
function isGivenUp(cell: MatrixCell | undefined, agents: ReadonlyMap<string, AgentView>): boolean {
  return cell?.state === 'draining' && agents.get(cell.agent)?.isLimited === true;
}

/** Returns the phrase that completes "connected to ..." for leaf clusters that have all the tunnels they need. */
export function describeNeededProxies(leaves: readonly LeafRows[]): string {
  const isPartial = leaves.some(({ agents }) =>
    agents.some(({ cells }) => cells.some(({ state }) => state === 'unused')),
  );
  return isPartial ? 'the root proxies that it needs' : 'every live root proxy';
}

/** A root proxy keeps a spare's tunnel only while another agent holds the claim. That agent may be hidden from the user. */
function isHeld({ state }: access.TunnelStatus): boolean {
  return state === 'claimed' || state === 'provisional' || state === 'standby';
}

function buildCell(agent: string, view: AgentView, proxy: string): MatrixCell {
  const entry = view.tunnels.get(proxy);
  const pooled = view.pool?.entries.find((candidate) => candidate.proxy === proxy);
  const reported = knownState(entry?.state, TUNNEL_STATES);
  return {
    agent,
    proxy,
    state:
      reported ??
      knownState(pooled?.state, POOL_STATES) ??
      (view.isLimited === true && pooled === undefined ? 'unused' : 'unknown'),
    via: entry?.via ?? '',
    why: reported === undefined ? (pooled?.why ?? '') : '',
    openConnections: entry?.openConnections ?? 0,
    ageMs: Number(entry?.ageMs ?? 0n),
  };
}

/** Returns undefined if the state is missing or was added in a later version. */
function knownState(state: string | undefined, known: readonly CellState[]): CellState | undefined {
  return known.find((candidate) => candidate === state);
}
