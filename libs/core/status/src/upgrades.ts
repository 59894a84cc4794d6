/** Summarizes the versions and upgrade states that agents report. */
import { SUPPORT_WINDOW } from '@xylem/base';
import { compareVersions } from '@xylem/base/versions';
import type { access } from '@xylem/wire/access';
import { ACTIVE_UPGRADE_PHASES, MAX_DESCRIBED_AGENTS } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';

/** The upgrade states, in the order in which machines are sorted. */
const STATES = ['failed', 'upgrading', 'behind', 'manual', 'current'] as const;

export interface MachineUpgrade {
  readonly leaf: string;
  readonly agent: string;
  readonly version: string;
  /** `behind` and `manual` machines run an older version than `target`. A `manual` one accepts no remote upgrade. */
  readonly state: (typeof STATES)[number];
  readonly phase: string;
  readonly detail: string;
}

export interface UpgradeProgress {
  /** The server's version, or that of the newest agent if it is later. */
  readonly target: string;
  /** The number of machines that run each version, newest first. */
  readonly versions: readonly (readonly [version: string, count: number])[];
  readonly machines: readonly MachineUpgrade[];
}

const FAILED_PHASES: ReadonlySet<string> = new Set(['rolled-back', 'failed', 'refused']);
const CONCURRENT_CALLS = 4;
const ORDER = new Intl.Collator('en', { numeric: true });

export type DescribeAgents = (request: upgrade.DescribeAgentsRequest) => Promise<upgrade.DescribeAgentsResponse>;

/** Reports whether an agent of this version serves no ordinary user. */
export function isUnsupportedAgent(version: string): boolean {
  return /\d\.\d/.test(version) && compareVersions(version, SUPPORT_WINDOW.agents) < 0;
}

/** Returns the version of the oldest root proxy. The oldest supported release reports none. */
export function findServerVersion(proxies: readonly Pick<access.ProxySummary, 'answered' | 'version'>[]): string {
  const versions = proxies.flatMap(({ answered, version = SUPPORT_WINDOW.servers }) => (answered ? version : []));
  return versions.toSorted(compareVersions)[0] ?? SUPPORT_WINDOW.servers;
}

export async function describeUpgrades(
  connected: readonly Pick<MachineUpgrade, 'leaf' | 'agent'>[],
  describe: DescribeAgents,
  serverVersion: string,
): Promise<UpgradeProgress> {
  return summarizeUpgrades(await describeConnected(connected, describe), serverVersion);
}

/** Describes those of the agents that are connected. */
export async function describeConnected(
  agents: readonly Pick<MachineUpgrade, 'leaf' | 'agent'>[],
  describe: DescribeAgents,
): Promise<readonly upgrade.ConnectedAgent[]> {
  const names = [...new Set(agents.map(({ leaf, agent }) => `${leaf}/${agent}`))];
  const described: upgrade.ConnectedAgent[] = [];
  const describeRest = async (): Promise<void> => {
    while (names.length > 0)
      described.push(...(await describe({ agents: names.splice(0, MAX_DESCRIBED_AGENTS) })).agents);
  };
  await Promise.all(Array.from({ length: CONCURRENT_CALLS }, describeRest));
  return described;
}

export function summarizeUpgrades(agents: readonly upgrade.ConnectedAgent[], serverVersion: string): UpgradeProgress {
  const byVersion = Map.groupBy(agents, ({ version }) => version);
  const versions = Array.from(byVersion, ([version, list]) => [version, list.length] as const);
  versions.sort(([a], [b]) => compareVersions(b, a));
  const newest = versions[0]?.[0] ?? '';
  const target = compareVersions(newest, serverVersion) > 0 ? newest : serverVersion;
  const machines = agents.map((each) => describeAgent(each, target));
  machines.sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state) || ORDER.compare(a.leaf, b.leaf));
  return { target, versions, machines };
}

function describeAgent({ agent: name, version, status }: upgrade.ConnectedAgent, target: string): MachineUpgrade {
  const [leaf = '', agent = ''] = name.split('/');
  const { phase = '', detail = '', obstacle = 'this version predates remote upgrades' } = status ?? {};
  const machine = { leaf, agent, version, phase, detail };
  if (FAILED_PHASES.has(phase)) return { ...machine, state: 'failed' };
  if (ACTIVE_UPGRADE_PHASES.has(phase)) return { ...machine, state: 'upgrading' };
  if (version === target) return { ...machine, state: 'current' };
  return obstacle === '' ? { ...machine, state: 'behind' } : { ...machine, state: 'manual', detail: obstacle };
}
