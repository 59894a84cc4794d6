/** `xylem machines ls`, and the machine summary that it shares with `xylem machines show`. */
import { formatPort } from '@xylem/base';
import { emptySiteLabels, formatLabels, parseLabelSelector } from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { formatApproximateDuration } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';
import type { upgrade } from '@xylem/wire/upgrade';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { adminFlags } from '@xylem/client/options/common';
import { fetchSiteAgents, fetchDevices } from '../../shared/admin/admin-lists.ts';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';
import { formatTable } from '../../shared/output/table.ts';
import { NoRootAddressError, resolveAccess } from '../../shared/admin/fleet-access.ts';
import type { FleetAccess } from '../../shared/admin/fleet-access.ts';
import { filterAgents, findOnlySite, formatAgentName } from './selection.ts';
import { createRolloutClient } from './upgrade.ts';
import { deviceJson, formatDeviceTable } from './approve.ts';

interface ListFlags extends JsonFlag {
  readonly label?: readonly string[];
  readonly pending?: boolean;
}

/** What the registry and the root proxies know about a machine that has joined. */
export interface Machine {
  readonly known: access.KnownAgent;
  readonly site: SiteLabels;
  /** Undefined if the agent is offline or no root proxy answered. */
  readonly connected: upgrade.ConnectedAgent | undefined;
  /** Whether a root proxy answered. */
  readonly isLive: boolean;
}

export type MachinePresence = Omit<Machine, 'site'>;

const MAX_LISTED_NODES = 5;

/**
 * Prefers the root proxies' view of the machine, as the web UI does. The registry's view lags behind, and a root proxy
 * that has crashed sends the registry no updates.
 */
function machineState({ known, connected, isLive }: MachinePresence): 'online' | 'offline' | 'joined' {
  if (connected !== undefined) return 'online';
  if (known.lastProxy === '') return 'joined';
  return isLive || known.absentMs > 0n ? 'offline' : 'online';
}

export function describeMachineState(machine: MachinePresence): string {
  const { absentMs, nodes } = machine.known;
  const since = formatApproximateDuration(Number(absentMs));
  const state = {
    online: 'online',
    offline: absentMs === 0n ? 'offline' : `offline for ${since}`,
    joined: `joined ${since} ago`,
  }[machineState(machine)];
  const restrictions = [...Map.groupBy(nodes, ({ restriction }) => restriction)].flatMap(([restriction, { length }]) =>
    restriction === undefined ? [] : `${length < nodes.length ? 'partly ' : ''}${restriction}`,
  );
  return restrictions.length === 0 ? state : `${state} (${restrictions.join(' and ')} by its owner)`;
}

/** Returns the names of the first few nodes. */
export function abbreviateNodes({ nodes }: access.KnownAgent): string {
  const more = nodes.length > MAX_LISTED_NODES ? ['...'] : [];
  return [...nodes.slice(0, MAX_LISTED_NODES).map(({ name }) => name), ...more].join(', ') || '-';
}

export function presenceJson(machine: MachinePresence): object {
  const state = machineState(machine);
  const absentMs = state === 'online' ? 0 : Number(machine.known.absentMs);
  return { state, lastSeenAt: new Date(Date.now() - absentMs).toISOString() };
}

export function machineJson(machine: Machine): object {
  const { known, site, connected } = machine;
  return {
    name: formatAgentName(known),
    site: known.leaf,
    agent: known.agent,
    ...presenceJson(machine),
    version: connected?.version ?? known.version ?? null,
    labels: site.labels,
    nodes: known.nodes.map(({ name, ports, restriction }) => ({
      name,
      restriction,
      ports: ports.map(formatPort),
      labels: site.nodes.get(name) ?? {},
    })),
  };
}

/** Runs `ask`. If it fails, warns and returns undefined, so that the caller can still print the registry's data. */
export async function askRootProxy<T>(
  flags: AdminFlags,
  missing: string,
  terminal: Terminal,
  ask: (access: FleetAccess) => Promise<T>,
): Promise<T | undefined> {
  try {
    return await ask(resolveAccess(flags));
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    terminal.note(`warning: ${missing} are not shown: ${error.message}\n`);
    // The registry lists every machine, and nothing suggests that its root proxies have stopped reporting to it.
    if (!(error instanceof NoRootAddressError)) markPartial();
    return undefined;
  }
}

/** Queries the root proxies for the agents that are connected. If that fails, warns that `missing` is not shown. */
export async function fetchPresence(
  agents: readonly access.KnownAgent[],
  flags: AdminFlags,
  missing: string,
  terminal: Terminal,
): Promise<readonly MachinePresence[]> {
  if (agents.length === 0) return [];
  const live = await askRootProxy(flags, missing, terminal, (fleet) =>
    createRolloutClient(fleet).describe(agents.map(formatAgentName)),
  );
  return agents.map((known) => ({ known, connected: live?.get(formatAgentName(known)), isLive: live !== undefined }));
}

function formatList(machines: readonly Machine[], pending: readonly admin.Device[]): string {
  const rows = machines.map((machine) => [
    formatAgentName(machine.known),
    describeMachineState(machine),
    machine.connected?.version ?? machine.known.version ?? '',
    abbreviateNodes(machine.known),
    formatLabels(machine.site.labels).join(','),
  ]);
  const joined = rows.length === 0 ? [] : [formatTable([['MACHINE', 'STATE', 'VERSION', 'NODES', 'LABELS'], ...rows])];
  const waiting =
    pending.length === 0 ? [] : [`${formatDeviceTable(pending)}to let a device join: xylem machines approve DEVICE\n`];
  return [...joined, ...waiting].join('\n');
}

export async function listMachines(names: readonly string[], command: Command, terminal: Terminal): Promise<void> {
  const { label = [], pending: isPendingOnly = false, json } = command.opts<ListFlags>();
  const isFiltered = names.length > 0 || label.length > 0;
  if (isPendingOnly && isFiltered) {
    const problem = '--pending cannot be used with names or --label, because a waiting device has no site yet';
    throw new CommandError(STATUS.usage, problem);
  }
  const selector = readLabelInput(() => parseLabelSelector(label));
  const flags = adminFlags(command);
  const [agents, labels, pending] = await withRegistry(flags, (registry) =>
    Promise.all([
      isPendingOnly ? [] : fetchSiteAgents(registry, findOnlySite(names)),
      isPendingOnly ? new Map<string, never>() : fetchSiteLabels(registry, findOnlySite(names)),
      isFiltered ? [] : fetchDevices(registry, true),
    ]),
  );
  const selected = filterAgents(agents, labels, names, selector);
  const machines = (await fetchPresence(selected, flags, 'versions', terminal)).map((each) => ({
    ...each,
    site: labels.get(each.known.leaf) ?? emptySiteLabels(each.known.leaf),
  }));
  if (json === true)
    return terminal.out(formatJsonOutput({ machines: machines.map(machineJson), pending: pending.map(deviceJson) }));
  const none = isFiltered ? 'no machine matches' : 'there are no machines; add one: xylem tokens add --site NAME';
  terminal.out(formatList(machines, pending) || `${isPendingOnly ? 'no devices are waiting for approval' : none}\n`);
}
