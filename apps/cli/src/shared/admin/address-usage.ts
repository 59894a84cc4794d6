/** Finds the machines that a change of the deployment's addresses would cut off. */
import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { parseHostPort } from '@xylem/net';
import { formatApproximateDuration } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { fetchAgents } from './admin-lists.ts';

export interface AddressUsage extends admin.GetAddressesResponse {
  readonly agents: readonly access.KnownAgent[];
}

export async function fetchAddressUsage(registry: Registry): Promise<AddressUsage> {
  const addresses = await registry.channel.unary(AdminService.getAddresses, {}, registry.deadlineMs);
  return { ...addresses, agents: await fetchAgents(registry) };
}

export function portOf(address: string): number {
  return parseHostPort(address)?.port ?? 0;
}

export function nameMachine({ leaf, agent }: access.KnownAgent): string {
  return escapeUnprintable(`${leaf}/${agent}`);
}

/**
 * Returns the machines that use `address` now or would use it after a restart. A machine that does not report which
 * address it uses is included, unless it connected to a port that only other addresses have.
 */
export function findDependents({ agents, current, earlier }: AddressUsage, address: string): access.KnownAgent[] {
  const otherPorts = [...current, ...earlier].map(portOf).filter((port) => port !== portOf(address));
  return agents.filter(({ root }) => {
    if (!root?.inUse) return !otherPorts.includes(root?.acceptedPort ?? 0);
    return root.inUse === address || (root.known.includes(address) && !root.known.includes(root.inUse));
  });
}

/** Returns the machines that depend on an earlier address, or that have not learned every current one. */
export function findLagging(usage: AddressUsage): access.KnownAgent[] {
  const { agents, current, earlier } = usage;
  const dependents = new Set(earlier.flatMap((address) => findDependents(usage, address)));
  const isUnaware = ({ root }: access.KnownAgent): boolean =>
    current.length > 1 && !current.every((address) => root?.known.includes(address));
  const usesReopenedPort = ({ root }: access.KnownAgent): boolean =>
    root !== undefined &&
    usage.retired.map(portOf).includes(root.acceptedPort) &&
    !current.map(portOf).includes(root.acceptedPort);
  return agents.filter((agent) => dependents.has(agent) || isUnaware(agent) || usesReopenedPort(agent));
}

/** Returns the announced addresses that lead to this server, but to a port that it does not listen on. */
export function findUnserved({ root, current, agents }: AddressUsage, open: readonly number[]): readonly string[] {
  // A machine that knows neither the server's address nor a working one has only the announced addresses left.
  const stranded = agents.flatMap(({ root: used }) =>
    used === undefined || used.known.includes(root) || current.includes(used.inUse) ? [] : used.known,
  );
  return current.filter(
    (address) =>
      ![...open, portOf(root)].includes(portOf(address)) && (isSameHost(address, root) || stranded.includes(address)),
  );
}

function isSameHost(first: string, second: string): boolean {
  return parseHostPort(first)?.host === parseHostPort(second)?.host;
}

/** Describes which root address a machine uses, and what it needs in order to switch to the current addresses. */
export function explainMachine({ root, absentMs }: access.KnownAgent, current: readonly string[]): string {
  const offline = absentMs > 0n ? `offline for ${formatApproximateDuration(Number(absentMs))}; ` : '';
  if (root === undefined) return `${offline}has not reported its address yet`;
  const { inUse, known, learns, acceptedPort } = root;
  const uses = `${offline}uses ${inUse || (acceptedPort === 0 ? 'an unknown address' : `port ${acceptedPort}`)}`;
  const edit = 'change root in its leaf-agent.yaml';
  if (inUse === '') return `${uses}; its release does not learn addresses, so upgrade it, or ${edit}`;
  if (!learns) return `${uses}; its owner has turned off learning of new addresses, so ${edit}`;
  const unknown = current.filter((address) => !known.includes(address));
  const missing = unknown.join(', ');
  const announced = current.find((each) => known.includes(each) && unknown.some((other) => isSameHost(each, other)));
  if (announced !== undefined && !current.includes(inUse))
    return `${uses}; it knows ${announced} but not ${missing}, so the server must listen on port ${portOf(announced)}; see: xylem doctor`;
  if (missing !== '' && offline !== '') return `${uses}; it learns ${missing} when it connects`;
  if (missing !== '') return `${uses}; it has not saved ${missing} yet; if that persists, check its disk, or ${edit}`;
  const others = current.filter((address) => address !== inUse).join(', ');
  return others === '' ? uses : `${uses}; it knows ${others}, but has not connected there`;
}

export function formatMachines(agents: readonly access.KnownAgent[], current: readonly string[]): string {
  return agents
    .map((agent) => `  ${nameMachine(agent)}: ${escapeUnprintable(explainMachine(agent, current))}\n`)
    .join('');
}

/** Throws a CommandError that lists the machines that depend on `what`, if there are any. */
export function refuseIfNeeded(what: string, agents: readonly access.KnownAgent[], { current }: AddressUsage): void {
  if (agents.length === 0) return;
  const remedy = 'nothing was changed; try again when they have moved, or add --force';
  throw new CommandError(
    STATUS.failed,
    `these machines may still need ${what}:\n${formatMachines(agents, current)}${remedy}`,
  );
}
