/** Summarizes the versions and upgrade states that agents report. */
import { compareVersions } from '@xylem/base/versions';
import { ACTIVE_UPGRADE_PHASES, MAX_DESCRIBED_AGENTS } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';

/** The upgrade states, in the order in which machines are sorted. */
const STATES = ['failed', 'upgrading', 'behind', 'manual', 'current'] as const;

export interface MachineUpgrade {
  readonly leaf: string;
  readonly agent: string;
  readonly version: string;
  /** `behind` and `manual` machines run an older version than the newest. A `manual` one accepts no remote upgrade. */
  readonly state: (typeof STATES)[number];
  readonly phase: string;
  readonly detail: string;
}

export interface UpgradeProgress {
  /** The number of machines that run each version, newest first. */
  readonly versions: readonly (readonly [version: string, count: number])[];
  readonly machines: readonly MachineUpgrade[];
}

const FAILED_PHASES: ReadonlySet<string> = new Set(['rolled-back', 'failed', 'refused']);
const CONCURRENT_CALLS = 4;
const ORDER = new Intl.Collator('en', { numeric: true });

export type DescribeAgents = (request: upgrade.DescribeAgentsRequest) => Promise<upgrade.DescribeAgentsResponse>;

export async function describeUpgrades(
  connected: readonly Pick<MachineUpgrade, 'leaf' | 'agent'>[],
  describe: DescribeAgents,
): Promise<UpgradeProgress> {
  const names = [...new Set(connected.map(({ leaf, agent }) => `${leaf}/${agent}`))];
  const described: upgrade.ConnectedAgent[] = [];
  const describeRest = async (): Promise<void> => {
    while (names.length > 0)
      described.push(...(await describe({ agents: names.splice(0, MAX_DESCRIBED_AGENTS) })).agents);
  };
  await Promise.all(Array.from({ length: CONCURRENT_CALLS }, describeRest));
  return summarizeUpgrades(described);
}

export function summarizeUpgrades(agents: readonly upgrade.ConnectedAgent[]): UpgradeProgress {
  const byVersion = Map.groupBy(agents, ({ version }) => version);
  const versions = Array.from(byVersion, ([version, list]) => [version, list.length] as const);
  versions.sort(([a], [b]) => compareVersions(b, a));
  const machines = agents.map((each) => describeAgent(each, versions[0]?.[0] ?? ''));
  machines.sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state) || ORDER.compare(a.leaf, b.leaf));
  return { versions, machines };
}

function describeAgent({ agent: name, version, status }: upgrade.ConnectedAgent, newest: string): MachineUpgrade {
  const [leaf = '', agent = ''] = name.split('/');
  const { phase = '', detail = '', obstacle = 'this version predates remote upgrades' } = status ?? {};
  const machine = { leaf, agent, version, phase, detail };
  if (FAILED_PHASES.has(phase)) return { ...machine, state: 'failed' };
  if (ACTIVE_UPGRADE_PHASES.has(phase)) return { ...machine, state: 'upgrading' };
  if (version === newest) return { ...machine, state: 'current' };
  return obstacle === '' ? { ...machine, state: 'behind' } : { ...machine, state: 'manual', detail: obstacle };
}
