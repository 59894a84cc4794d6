/** Presents the comparison of greedy discovery with simpler agents, for one seed and as the tables of its page. */
import {
  AGENT_KINDS,
  BALANCER_POLICIES,
  COLD_START,
  ROTATION,
  simulateColdStart,
  simulateRotation,
} from '@xylem/simulator';
import type { AgentKind, ColdStart } from '@xylem/simulator';

export const COMPARISON_PAGE = new URL('../../../docs/internals/greedy-discovery.md', import.meta.url);
const GENERATED_TABLE = /(?<=<!-- npm run sim -- --compare -->\n\n)(?:\|.*\n)+/g;
const ROTATION_SEEDS = 20;
const COLD_START_SEEDS = 3;

/** Describes how the naive and the greedy agent fare in the same rotation. */
export function describeBothAgents(seed: number): string {
  const { proxies, replaced } = ROTATION;
  const lines = (['naive', 'greedy'] as const).map((kind) => {
    const { unclaimed, soughtInVain, dials } = simulateRotation(kind, seed);
    const faults = [...unclaimed.map((id) => `misses ${id}`), ...soughtInVain.map((id) => `seeks the dead ${id}`)];
    const verdict = faults.length === 0 ? 'converged' : `stuck (${faults.join(', ')})`;
    const claims = `${proxies - unclaimed.length} of ${proxies} claims`;
    return `  ${`${kind} agent:`.padEnd(14)}${claims}, ${verdict}; dials in the last minute: ${dials}`;
  });
  return [`seed ${seed}: ${replaced} of ${proxies} root proxies replaced, gossip reordered`, ...lines].join('\n');
}

/** Returns the page's tables, in the order in which it shows them. */
export function renderTables(): readonly string[] {
  return [renderRotations(), renderColdStarts()];
}

export function replaceTables(page: string, tables: readonly string[]): string {
  const remaining = [...tables];
  return page.replace(GENERATED_TABLE, () => `${remaining.shift() ?? ''}\n`);
}

function renderRotations(): string {
  const rows = AGENT_KINDS.map((kind) => {
    const runs = listSeeds(ROTATION_SEEDS).map((seed) => simulateRotation(kind, seed));
    return [
      kind,
      `${runs.filter(({ unclaimed }) => unclaimed.length > 0).length} of ${runs.length}`,
      `${runs.filter(({ soughtInVain }) => soughtInVain.length > 0).length} of ${runs.length}`,
      (runs.reduce((sum, { dials }) => sum + dials, 0) / runs.length).toFixed(1),
    ];
  });
  const head = ['agent', 'seeds with an unclaimed root proxy', 'seeds with a dead one still sought'];
  return renderTable([...head, 'mean dials in the last minute'], rows);
}

function renderColdStarts(): string {
  const rows = BALANCER_POLICIES.map((balancer) => {
    const findMedian = (kind: AgentKind): ColdStart | undefined =>
      listSeeds(COLD_START_SEEDS)
        .map((seed) => simulateColdStart(kind, balancer, seed))
        .sort((a, b) => a.ms - b.ms)[Math.floor(COLD_START_SEEDS / 2)];
    const byName = findMedian('greedy');
    return [`\`${balancer}\``, describeStart(findMedian('naive')), describeStart(byName), String(byName?.relayed)];
  });
  return renderTable(['load balancer', 'by chance (naive)', 'by name (greedy)', 'relayed tunnels, by name'], rows);
}

function describeStart(start: ColdStart | undefined): string {
  if (start === undefined || start.ms === Infinity) return `incomplete after ${COLD_START.limitMs / 1_000} s`;
  return `${start.dials} dials, ${(start.ms / 1_000).toFixed(2)} s`;
}

function renderTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function listSeeds(count: number): readonly number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}
