import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { Finding } from '@xylem/client/terminal/finding';
import type { access } from '@xylem/wire/access';
import { fetchAddressUsage, findLagging, nameMachine, portOf } from '../../admin/address-usage.ts';
import { formatServerCommand, readListeners } from '../../host/server/ports.ts';

const MAX_NAMED = 5;

/** Finds the machines that have not followed a move, and those that may be waiting at a port that is closed. */
export async function diagnoseAddresses(registry: Registry, adminDir: string): Promise<readonly Finding[]> {
  const usage = await fetchAddressUsage(registry).catch((error: unknown) => {
    if (isUnimplemented(error)) return undefined;
    throw error;
  });
  if (usage === undefined) return [];
  const lagging = findLagging(usage);
  const findings = lagging.length === 0 ? [] : [warn('would be cut off by a move', lagging, 'see: xylem addresses ls')];
  const directory = dirname(resolve(adminDir));
  const proxyFile = join(directory, 'root-proxy.yaml');
  if (!existsSync(proxyFile)) return findings;
  const { main, earlier, http } = readListeners(proxyFile);
  const open = new Set([0, ...[main, http, ...earlier, ...usage.current].map(portOf)]);
  const findClosedPort = ({ root, absentMs }: access.KnownAgent): number | undefined => {
    if (root === undefined) return undefined;
    const hasMoved = root.configured !== root.inUse;
    // After a restart of the server, the inventory can still show a machine as connected.
    const last = root.known.includes(usage.root) ? 0 : root.acceptedPort;
    // A machine whose disk was rolled back may know only its configured address.
    const others = absentMs > 0n ? [root.acceptedPort, hasMoved ? portOf(root.configured) : 0] : [];
    return [last, ...others].find((port) => !open.has(port));
  };
  for (const [port, agents] of Map.groupBy(usage.agents, findClosedPort)) {
    if (port === undefined) continue;
    const remedy = `to open it again, run: ${formatServerCommand(directory, '--keep-port', `${port}`)}`;
    findings.push(warn(`may be waiting at the closed port ${port}`, agents, remedy));
  }
  return findings;
}

function warn(problem: string, agents: readonly access.KnownAgent[], remedy: string): Finding {
  const more = agents.length > MAX_NAMED ? ` and ${agents.length - MAX_NAMED} more` : '';
  const names = `${agents.slice(0, MAX_NAMED).map(nameMachine).join(', ')}${more}`;
  const text = `${names} ${problem}; ${remedy}`;
  return { state: 'warn', what: 'addresses', text: escapeUnprintable(text) };
}
