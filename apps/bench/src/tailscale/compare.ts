import { TAILSCALE_TABLE } from '../catalog.ts';
import { measureLatency } from '../latency.ts';
import { helperCommand, startNode, waitUntilAccepting } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { measureTransfer, recordMemory } from '../throughput.ts';
import { startTunnels } from '../tunnels.ts';
import type { BenchTunnel } from '../tunnels.ts';
import { Turns } from '../turns.ts';
import { assertPathTaken, startTailnet } from './tailnet.ts';

/** Transfers through Tailscale's relay are smaller, because it is several times slower. */
const RELAYED_SIZE_DIVISOR = 6;

/** Compares a sealed `xylem forward` with Tailscale, direct and relayed. Needs its own network namespace. */
export async function benchTailscale(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  const tailnet = await startTailnet(run);
  if (tailnet === undefined) throw new Error('this benchmark cannot run without Tailscale');
  const node = await startNode(rig);
  const xylem = await startTunnels(run, ['xylem-forward'], { node });
  const tunnels: BenchTunnel[] = xylem.map((tunnel) => ({ ...tunnel, table: TAILSCALE_TABLE }));
  for (const { path, launcher, host, service } of tailnet.sites) {
    const endpoint = { host, port: node };
    const [program, ...args] = [...launcher, ...helperCommand('node', `${node}`, host)];
    await waitUntilAccepting(endpoint, rig.run(`node-${path}`, program, args));
    const processes = { server: tailnet.relay, agent: service, client: tailnet.user.service };
    tunnels.push({ name: `tailscale-${path}`, table: TAILSCALE_TABLE, endpoint, processes });
  }
  await new Turns(tunnels, options.restMs).each((tunnel) => recordMemory(run, tunnel, 'idle', 'residentMib'));
  await measureLatency(run, tunnels, node);
  for (const site of tailnet.sites) await assertPathTaken(site);
  const turns = new Turns(tunnels, options.restMs);
  const smaller = { ...run, options: { ...options, mib: Math.ceil(options.mib / RELAYED_SIZE_DIVISOR) } };
  for (let round = 0; round < options.rounds; round += 1)
    for (const direction of ['up', 'down'] as const)
      await turns.each((tunnel) =>
        measureTransfer(tunnel.name === 'tailscale-relayed' ? smaller : run, tunnel, 1, direction),
      );
  for (const site of tailnet.sites) await assertPathTaken(site);
  report.about(
    `Each transfer was ${options.mib} MiB, or ${smaller.options.mib} MiB through Tailscale's relay. The "warm" transfer followed the "after idle" one immediately. Idle memory was read before any load.`,
    "CPU time and memory leave out Xylem's registry and Tailscale's coordination server. Both Tailscale columns include the same client and relay, so only the site's Tailscale process is sure to have been idle for the stated time.",
  );
}
