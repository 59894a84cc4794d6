import { LoadConnection } from './load.ts';
import type { Direction } from './load.ts';
import { startNode } from './run.ts';
import type { BenchRun } from './run.ts';
import { startTunnels } from './tunnels.ts';
import type { BenchTunnel } from './tunnels.ts';
import { Turns } from './turns.ts';
import { readUsage } from './usage.ts';

const MIB = 1_048_576;
const MIB_PER_GIB = 1_024;
const CONCURRENCY = 8;
/** The last memory reading is taken after this many idle periods, which is a minute by default. */
const FINAL_RESTS = 4;

/** Measures each tunnel's throughput and CPU time after idle and when warm, and its memory use. */
export async function benchThroughput(run: BenchRun): Promise<void> {
  const { options, report } = run;
  const tunnels = await startTunnels(run, options.only, { node: await startNode(run.rig) });
  const turns = new Turns(tunnels, options.restMs);
  for (const tunnel of tunnels) recordMemory(run, tunnel, 'after start', 'residentMib');
  for (let round = 0; round < options.rounds; round += 1) {
    for (const connections of [1, CONCURRENCY]) {
      await turns.each((tunnel) => measureTransfer(run, tunnel, connections, 'up'));
      await turns.each((tunnel) => measureTransfer(run, tunnel, connections, 'down'));
    }
  }
  for (const tunnel of tunnels) recordMemory(run, tunnel, 'peak under load', 'peakMib');
  const finalRestMs = options.restMs * FINAL_RESTS;
  const when = `${finalRestMs / 1_000} s after the load`;
  await Promise.all([
    turns.each((tunnel) => recordMemory(run, tunnel, when, 'residentMib'), finalRestMs),
    run.whileIdle?.(),
  ]);
  report.about(
    `Each tunnel was idle for at least ${options.restMs / 1_000} s before each "after idle" measurement. The "warm" measurement followed immediately.`,
    `Each measurement transferred ${options.mib} MiB. Rounds: ${options.rounds}, alternating between the tunnels.`,
  );
}

export async function measureTransfer(
  run: BenchRun,
  tunnel: BenchTunnel,
  connections: number,
  direction: Direction,
): Promise<void> {
  const { name, table, endpoint, processes } = tunnel;
  const each = Math.ceil((run.options.mib * MIB) / connections);
  const gib = run.options.mib / MIB_PER_GIB;
  const readCpu = (): readonly number[] => Object.values(processes).map(({ pid }) => readUsage(pid).cpuSeconds);
  const open = await Promise.all(Array.from({ length: connections }, () => LoadConnection.open(endpoint)));
  // Wait until every connection has reached the node, so that the dials are not part of the measurement.
  await Promise.all(open.map((connection) => connection.transfer('down', 1)));
  for (const state of ['after idle', 'warm']) {
    const before = readCpu();
    const startedAt = performance.now();
    await Promise.all(open.map((connection) => connection.transfer(direction, each)));
    const seconds = (performance.now() - startedAt) / 1_000;
    const used = readCpu().map((after, index) => (after - (before[index] ?? 0)) / gib);
    const total = used.reduce((sum, value) => sum + value, 0);
    const row = `${connections} ${connections === 1 ? 'connection' : 'connections'} ${direction}, ${state}`;
    run.report.record(table, `MB/s, ${row}`, name, (each * connections) / 1e6 / seconds);
    run.report.record(table, `CPU seconds per GiB, ${row}`, name, total);
    for (const [index, role] of Object.keys(processes).entries()) {
      run.report.record(`${table}, by process`, `CPU seconds per GiB, ${role}, ${direction}`, name, used[index] ?? 0);
    }
  }
  for (const connection of open) connection.close();
}

export function recordMemory(
  { report }: BenchRun,
  tunnel: BenchTunnel,
  when: string,
  field: 'residentMib' | 'peakMib',
): void {
  const { name, table, processes, registry } = tunnel;
  let total = 0;
  for (const [role, service] of Object.entries({ ...processes, registry })) {
    if (service === undefined) continue;
    const mib = readUsage(service.pid)[field];
    report.record(`${table}, by process`, `resident MiB, ${role}, ${when}`, name, mib);
    if (service !== registry) total += mib;
  }
  report.record(table, `resident MiB, ${when}`, name, total);
}
