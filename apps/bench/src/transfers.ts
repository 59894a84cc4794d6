import { setTimeout as delay } from 'node:timers/promises';
import { LoadConnection } from './load.ts';
import type { Direction, Entrance } from './load.ts';
import { quantile } from './report.ts';
import { startNode, startTunnels } from './tunnels.ts';
import type { BenchRun, Tunnel } from './tunnels.ts';
import { usageOf } from './usage.ts';

const TABLE = 'Tunnels';
const PROCESSES = 'Core-seconds a GiB by process';
const MIB = 1_048_576;
const MIB_PER_GIB = 1_024;
const AT_A_TIME = 8;
const ONE_BYTE = Buffer.from('x');
const KEYSTROKES = 100;
const DIALS_FOR_ONE_ALONE = 5;
/** Long enough for every process to go idle and for delayed ACKs (40 ms) to be sent. */
const PAUSE_MS = 50;

/** Measures each tunnel's throughput after idle and when warm, and its resident memory before and after. */
export async function throughput(run: BenchRun): Promise<void> {
  const { options, report } = run;
  const tunnels = await startTunnels(run, await startNode(run.rig), options.only);
  const turns = new Turns(tunnels, options.restMs);
  await turns.each(async (tunnel) => recordMemory(run, tunnel, 'after start'));
  for (let round = 0; round < options.rounds; round += 1) {
    for (const connections of [1, AT_A_TIME]) {
      await turns.each((tunnel) => transfer(run, tunnel, connections, 'up'));
      await turns.each((tunnel) => transfer(run, tunnel, connections, 'down'));
    }
  }
  for (const tunnel of tunnels) recordMemory(run, tunnel, 'after the run');
  report.about(
    `Each tunnel had rested for ${options.restMs / 1_000} s before each measurement called rested. Warm is what followed at once.`,
    `Each measurement moved ${options.mib} MiB. Figures are medians of ${options.rounds} rounds; the tunnels took turns.`,
    'Up is from the user to the node. Core-seconds are user and system time of server and client: root proxy and leaf agent, sshd and ssh.',
  );
}

async function transfer(run: BenchRun, tunnel: Tunnel, connections: number, direction: Direction): Promise<void> {
  const { name, entrance, server, client } = tunnel;
  const each = Math.ceil((run.options.mib * MIB) / connections);
  const gib = run.options.mib / MIB_PER_GIB;
  const open = await Promise.all(Array.from({ length: connections }, () => LoadConnection.open(entrance)));
  for (const state of ['rested', 'warm']) {
    const before = [usageOf(server).cpuSeconds, usageOf(client).cpuSeconds] as const;
    const startedAt = performance.now();
    await Promise.all(open.map((connection) => connection.transfer(direction, each)));
    const seconds = (performance.now() - startedAt) / 1_000;
    const ofServer = (usageOf(server).cpuSeconds - before[0]) / gib;
    const ofClient = (usageOf(client).cpuSeconds - before[1]) / gib;
    const row = `${connections} ${connections === 1 ? 'connection' : 'connections'} ${direction}, ${state}`;
    run.report.record(TABLE, `MB/s, ${row}`, name, (each * connections) / 1e6 / seconds);
    run.report.record(TABLE, `core-seconds a GiB, ${row}`, name, ofServer + ofClient);
    run.report.record(PROCESSES, `server, ${row}`, name, ofServer);
    run.report.record(PROCESSES, `client, ${row}`, name, ofClient);
  }
  for (const connection of open) connection.close();
}

function recordMemory({ report }: BenchRun, { name, server, client, registry }: Tunnel, when: string): void {
  for (const [role, pid] of Object.entries({ server, client, registry })) {
    if (pid !== undefined) report.record(TABLE, `resident MiB, ${role} ${when}`, name, usageOf(pid).residentMib);
  }
}

/** Measures connection setup and keystroke latency through each tunnel. */
export async function latency(run: BenchRun): Promise<void> {
  const { options, report } = run;
  const node = await startNode(run.rig);
  const tunnels = await startTunnels(run, node, options.only);
  // Warm up the JIT compiler in the client, the node and the tunnels that run on Node.js.
  for (const entrance of [{ port: node }, ...tunnels.map((tunnel) => tunnel.entrance)]) {
    for (let index = 0; index < options.dials; index += 1) await dial(entrance);
  }
  const turns = new Turns(tunnels, options.restMs);
  for (let round = 0; round < options.rounds; round += 1) {
    await turns.each(async (tunnel) => {
      await dialAlone(run, tunnel);
      await dialTogether(run, tunnel);
      await typeKeys(run, tunnel);
    });
  }
  report.about(
    `Each tunnel had rested for ${options.restMs / 1_000} s before each round. Figures are medians of ${options.rounds} rounds.`,
    `Each tunnel had made ${options.dials} connections before. A dial ends with the first byte that the node sent back.`,
    `Dials called rested, and keystrokes, came ${PAUSE_MS} ms apart. Those called warm followed at once.`,
    `Connections a second and their processor time are those of ${options.dials} dials, ${AT_A_TIME} at a time.`,
  );
}

async function dialAlone({ options, report }: BenchRun, { name, entrance }: Tunnel): Promise<void> {
  for (const state of ['rested', 'warm']) {
    const times: number[] = [];
    for (let index = 0; index < options.dials / DIALS_FOR_ONE_ALONE; index += 1) {
      if (state === 'rested') await delay(PAUSE_MS);
      times.push(await dial(entrance));
    }
    report.record(TABLE, `ms from dial to first byte, ${state}, p50`, name, quantile(times, 0.5));
    report.record(TABLE, `ms from dial to first byte, ${state}, p99`, name, quantile(times, 0.99));
  }
}

async function dialTogether({ options, report }: BenchRun, { name, entrance, server, client }: Tunnel): Promise<void> {
  const cpuSeconds = (): number => usageOf(server).cpuSeconds + usageOf(client).cpuSeconds;
  const before = cpuSeconds();
  const startedAt = performance.now();
  let left = options.dials;
  const dialOn = async (): Promise<void> => {
    while (left > 0) {
      left -= 1;
      await dial(entrance);
    }
  };
  await Promise.all(Array.from({ length: AT_A_TIME }, dialOn));
  const seconds = (performance.now() - startedAt) / 1_000;
  report.record(TABLE, 'connections a second', name, options.dials / seconds);
  report.record(TABLE, 'core-ms a connection', name, ((cpuSeconds() - before) * 1_000) / options.dials);
}

async function typeKeys({ report }: BenchRun, { name, entrance }: Tunnel): Promise<void> {
  const connection = await LoadConnection.open(entrance);
  connection.startEcho();
  const times: number[] = [];
  for (let index = 0; index < KEYSTROKES; index += 1) {
    await delay(PAUSE_MS);
    const sentAt = performance.now();
    await connection.echo(ONE_BYTE);
    times.push(performance.now() - sentAt);
  }
  connection.close();
  report.record(TABLE, 'ms for a keystroke and its echo, p50', name, quantile(times, 0.5));
}

/** Connects and returns the time to the node's first byte, in milliseconds. */
async function dial(entrance: Entrance): Promise<number> {
  const startedAt = performance.now();
  const connection = await LoadConnection.open(entrance);
  connection.startEcho();
  await connection.echo(ONE_BYTE);
  const tookMs = performance.now() - startedAt;
  connection.close();
  return tookMs;
}

/** Measures tunnels in turn so that each has an idle period while the others are measured. */
class Turns {
  readonly #tunnels: readonly Tunnel[];
  readonly #restMs: number;
  readonly #usedAt = new Map<Tunnel, number>();

  constructor(tunnels: readonly Tunnel[], restMs: number) {
    this.#tunnels = tunnels;
    this.#restMs = restMs;
    for (const tunnel of tunnels) this.#usedAt.set(tunnel, performance.now());
  }

  async each(measure: (tunnel: Tunnel) => Promise<void>): Promise<void> {
    for (const tunnel of this.#tunnels) {
      const restedMs = performance.now() - (this.#usedAt.get(tunnel) ?? 0);
      await delay(Math.max(0, this.#restMs - restedMs));
      await measure(tunnel);
      this.#usedAt.set(tunnel, performance.now());
    }
  }
}
