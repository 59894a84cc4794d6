import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { escapeUnprintable, listFirst } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { isDrillDirectory } from '@xylem/client/admin/admin-route';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { Finding } from '@xylem/client/terminal/finding';
import type { access } from '@xylem/wire/access';
import { fetchAddressUsage, findLagging, findUnserved, nameMachine, portOf } from '../../shared/admin/address-usage.ts';
import type { AddressUsage } from '../../shared/admin/address-usage.ts';
import { describeUnserved, formatServerCommand, readListeners } from '../../shared/server-files/ports.ts';

const MAX_NAMED = 5;

/** Finds machines that have not switched to the server's new address, or that may be dialling a closed port. */
export async function diagnoseAddresses(registry: Registry, adminDir: string): Promise<readonly Finding[]> {
  const directory = dirname(resolve(adminDir));
  // A drill lists the original's machines, and must not be told to open the original's ports for them.
  if (isDrillDirectory(directory)) return [];
  const usage = await fetchAddressUsage(registry).catch((error: unknown) => {
    if (isUnimplemented(error)) return undefined;
    throw error;
  });
  if (usage === undefined) return [];
  const lagging = findLagging(usage);
  const findings = lagging.length === 0 ? [] : [warn('would be cut off by a move', lagging, 'see: xylem addresses ls')];
  const proxyFile = join(directory, 'root-proxy.yaml');
  if (!existsSync(proxyFile)) return findings;
  const { main, earlier, http } = readListeners(proxyFile);
  const open = new Set([0, ...[main, http, ...earlier, usage.root].map(portOf)]);
  // Behind an HTTP balancer, the public ports are the balancer's.
  for (const address of http === '' ? findUnserved(usage, [...open]) : [])
    findings.push({ state: 'warn', what: 'addresses', text: escapeUnprintable(describeUnserved(address, directory)) });
  const listClosed = (agent: access.KnownAgent): string =>
    [...new Set(listPossiblePorts(agent, usage))]
      .filter((port) => !open.has(port))
      .toSorted((a, b) => a - b)
      .join(' or ');
  for (const [ports, agents] of Map.groupBy(usage.agents, listClosed)) {
    if (ports === '') continue;
    const flags = ports.split(' or ').flatMap((port) => ['--keep-port', port]);
    const remedy = `to open it again, run: ${formatServerCommand(directory, ...flags)}`;
    findings.push(warn(`may be trying to connect to the server's closed port ${ports}`, agents, remedy));
  }
  return findings;
}

/** Returns the server ports that a machine may be dialling. */
function listPossiblePorts({ root, absentMs }: access.KnownAgent, usage: AddressUsage): readonly number[] {
  // Also check machines that are listed as connected, because that state can be stale after a server restart.
  if (absentMs === 0n) return root === undefined || root.known.includes(usage.root) ? [] : [root.acceptedPort];
  const former = [...usage.earlier, ...usage.retired].map(portOf);
  if (root === undefined) return former;
  if (!root.learns || root.configured === usage.root) return [root.acceptedPort];
  // Skip the configured address while it is in use: it may be a private route with a port that the server never had.
  const configured = root.configured === root.inUse ? [] : [portOf(root.configured)];
  // Include all former ports: a read-only or rolled-back disk may hold any address used since the machine joined.
  return [root.acceptedPort, ...configured, ...former];
}

function warn(problem: string, agents: readonly access.KnownAgent[], remedy: string): Finding {
  const names = listFirst(agents.map(nameMachine), MAX_NAMED);
  const text = `${names} ${problem}; ${remedy}`;
  return { state: 'warn', what: 'addresses', text: escapeUnprintable(text) };
}
