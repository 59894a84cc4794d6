/** Selects machines by name and by label. */
import { matchesLabelSelector, parseLabelSelector, emptySiteLabels } from '@xylem/policy/labels';
import type { LabelSelector, SiteLabelMap } from '@xylem/policy/labels';
import type { access as accessWire } from '@xylem/wire/access';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import { fetchSiteAgents } from '../../shared/admin/admin-lists.ts';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';
import type { FleetAccess } from '../../shared/admin/fleet-access.ts';

export const LABEL_OPTION = [
  '--label <selector>',
  'select the sites with this label, such as ring=canary (repeatable)',
] as const;

/** Returns the selected agents as `site/agent`. The agents and their labels come from the registry alone. */
export async function selectAgents(
  { admin }: FleetAccess,
  names: readonly string[],
  label: readonly string[] = [],
): Promise<string[]> {
  const selector = readLabelInput(() => parseLabelSelector(label));
  const [agents, labels] = await withRegistry(admin, (registry) =>
    Promise.all([fetchSiteAgents(registry, findOnlySite(names)), fetchSiteLabels(registry, findOnlySite(names))]),
  );
  return filterAgents(agents, labels, names, selector).map(formatAgentName);
}

/** Returns the site of `site` and `site/agent` names, if they all have the same one. */
export function findOnlySite(names: readonly string[]): string | undefined {
  const [only, other] = new Set(names.map((name) => name.toLowerCase().split('/')[0]));
  return other === undefined ? only : undefined;
}

export function formatAgentName({ leaf, agent }: Pick<accessWire.KnownAgent, 'leaf' | 'agent'>): string {
  return `${leaf}/${agent}`;
}

/**
 * Returns the agents that match one of `names` and whose site matches `selector`. Throws a CommandError if a name
 * matches no agent.
 *
 * @param names Each is `site` or `site/agent`. An empty list selects all agents.
 */
export function filterAgents(
  agents: readonly accessWire.KnownAgent[],
  labels: SiteLabelMap,
  names: readonly string[],
  selector: LabelSelector,
): readonly accessWire.KnownAgent[] {
  const wanted = new Set(names.map((name) => name.toLowerCase()));
  const known = new Set(agents.flatMap((agent) => [agent.leaf, formatAgentName(agent)]));
  const unknown = [...wanted].find((name) => !known.has(name));
  if (unknown !== undefined) {
    const suggestion = formatSuggestion(unknown, [...known], 'xylem machines ls');
    throw new CommandError(STATUS.noHost, `no such site or agent: ${JSON.stringify(unknown)}${suggestion}`);
  }
  return agents
    .filter((agent) => wanted.size === 0 || wanted.has(agent.leaf) || wanted.has(formatAgentName(agent)))
    .filter(({ leaf }) => matchesLabelSelector(selector, (labels.get(leaf) ?? emptySiteLabels(leaf)).labels));
}
