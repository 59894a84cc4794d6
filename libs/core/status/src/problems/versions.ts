/** Compares the versions of agents with the server's, and finds failed upgrades. */
import { SUPPORT_WINDOW } from '@xylem/base';
import { compareVersions } from '@xylem/base/versions';
import type { access } from '@xylem/wire/access';
import { describeUpgrades, findServerVersion, isUnsupportedAgent } from '../upgrades.ts';
import type { DescribeAgents } from '../upgrades.ts';
import { formatNames, found } from './finding.ts';
import type { Finding } from './finding.ts';
import { PROBLEMS } from './table.ts';

export async function checkUpgrades(
  { proxies, absent }: access.GetStatusResponse,
  describe: DescribeAgents,
): Promise<readonly Finding[]> {
  const connected = proxies.flatMap(({ tunnels }) => tunnels);
  const { machines, target } = await describeUpgrades(connected, describe, findServerVersion(proxies));
  const agents = [
    ...machines,
    ...absent.flatMap(({ leaf, agent, version }) => (version ? { leaf, agent, version, state: 'offline' } : [])),
  ];
  const unsupported = agents.filter(({ version }) => isUnsupportedAgent(version));
  const outdated = agents
    .filter(({ state }) => state !== 'failed' && state !== 'upgrading')
    .filter(({ version }) => !isUnsupportedAgent(version) && compareVersions(version, target) < 0);

  const findings = machines
    .filter(({ state }) => state === 'failed')
    .map((machine) => {
      const cause = `its upgrade ended in state ${machine.phase}: ${machine.detail}`;
      const name = nameOf(machine);
      const remedy = PROBLEMS['upgrade-failed'].remedy.replace('NAME', name);
      return found('upgrade-failed', { what: `agent ${name}`, cause, remedy, subjects: [name] });
    });
  if (unsupported.length > 0) {
    const subjects = unsupported.map(nameOf);
    const cause = `older than ${SUPPORT_WINDOW.agents}, and so too old to serve ordinary users: ${formatNames(subjects)}`;
    // An offline machine refuses nobody, and cannot be upgraded.
    const state = unsupported.every((each) => each.state === 'offline') ? 'warn' : 'fail';
    findings.push({ ...found('version-unsupported', { what: 'versions', cause, subjects }), state });
  }
  if (outdated.length > 0) {
    const subjects = outdated.map(nameOf);
    const cause = `older than ${target}: ${formatNames(subjects)}`;
    findings.push(found('version-outdated', { what: 'versions', cause, subjects }));
  }
  return findings;
}

function nameOf({ leaf, agent }: Pick<access.KnownAgent, 'leaf' | 'agent'>): string {
  return `${leaf}/${agent}`;
}
