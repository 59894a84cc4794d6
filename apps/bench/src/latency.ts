import { setTimeout as delay } from 'node:timers/promises';
import { timeDial, timeEchoes } from './load.ts';
import type { ClientEndpoint } from './load.ts';
import { quantile } from './report.ts';
import { startNode } from './run.ts';
import type { BenchRun } from './run.ts';
import { startTunnels } from './tunnels.ts';
import type { BenchTunnel } from './tunnels.ts';
import { Turns } from './turns.ts';
import { readUsage } from './usage.ts';

const CONCURRENCY = 8;
const SPACED_SAMPLES = 11;
/** Long enough for every process to go idle and for delayed ACKs (40 ms) to be sent. */
const PAUSE_MS = 50;
/** A series of dials ends after this time, so that a slow tunnel does not prolong the run. */
const SERIES_MS = 1_000;
const WARM_UP_MS = 3_000;
const SEQUENTIAL_DIAL_DIVISOR = 5;

/** Measures connection setup and keystroke latency through each tunnel. */
export async function benchLatency(run: BenchRun): Promise<void> {
  const node = await startNode(run.rig);
  await measureLatency(run, await startTunnels(run, run.options.only, { node }), node);
  run.report.about(
    'OpenSSH can stall for about 44 ms on consecutive dials, probably because of delayed ACKs. Its "after idle" dials avoid the stall.',
  );
}

export async function measureLatency(run: BenchRun, tunnels: readonly BenchTunnel[], node: number): Promise<void> {
  const { options, report } = run;
  const turns = new Turns(tunnels, options.restMs);
  // Warm up the JIT compiler in this process, the node and the tunnels that run on Node.js.
  const warmUp = async (endpoint: ClientEndpoint): Promise<void> => {
    await dialRepeatedly(endpoint, 2 * options.dials, CONCURRENCY, WARM_UP_MS);
  };
  await warmUp({ port: node });
  await turns.each(({ endpoint }) => warmUp(endpoint), 0);
  for (let round = 0; round < options.rounds; round += 1) {
    await turns.each(async (tunnel) => {
      await dialSequentially(run, tunnel);
      await dialConcurrently(run, tunnel);
      const echoes = await timeEchoes(tunnel.endpoint, SPACED_SAMPLES, PAUSE_MS);
      report.record(tunnel.table, 'ms per keystroke round trip, p50', tunnel.name, quantile(echoes, 0.5));
    });
  }
  report.about(
    `Each tunnel was warmed up with up to ${2 * options.dials} connections, and was idle for at least ${options.restMs / 1_000} s before each round. Rounds: ${options.rounds}.`,
    `A dial is complete when the first byte from the node arrives. In each round, ${SPACED_SAMPLES} "after idle" dials and ${SPACED_SAMPLES} keystrokes were sent ${PAUSE_MS} ms apart, and up to ${options.dials / SEQUENTIAL_DIAL_DIVISOR} "warm" dials were sent back to back.`,
    `Connections per second and their CPU time were measured over ${options.dials} dials or ${SERIES_MS / 1_000} s, whichever ended first, with ${CONCURRENCY} dials at a time.`,
  );
}

async function dialSequentially({ options, report }: BenchRun, { name, table, endpoint }: BenchTunnel): Promise<void> {
  const spaced: number[] = [];
  for (let index = 0; index < SPACED_SAMPLES; index += 1) {
    spaced.push(await timeDial(endpoint));
    await delay(PAUSE_MS);
  }
  report.record(table, 'ms per dial, first after idle', name, spaced[0] ?? Number.NaN);
  report.record(table, 'ms per dial, after idle, p50', name, quantile(spaced, 0.5));
  const warm = await dialRepeatedly(endpoint, options.dials / SEQUENTIAL_DIAL_DIVISOR, 1, SERIES_MS);
  report.record(table, 'ms per dial, warm, p50', name, quantile(warm, 0.5));
  report.record(table, 'ms per dial, warm, p99', name, quantile(warm, 0.99));
}

async function dialConcurrently({ options, report }: BenchRun, tunnel: BenchTunnel): Promise<void> {
  const { name, table, endpoint, processes } = tunnel;
  const cpuSeconds = (): number =>
    Object.values(processes).reduce((sum, { pid }) => sum + readUsage(pid).cpuSeconds, 0);
  const before = cpuSeconds();
  const startedAt = performance.now();
  const { length: dials } = await dialRepeatedly(endpoint, options.dials, CONCURRENCY, SERIES_MS);
  const seconds = (performance.now() - startedAt) / 1_000;
  report.record(table, 'connections per second', name, dials / seconds);
  report.record(table, 'CPU ms per connection', name, ((cpuSeconds() - before) * 1_000) / dials);
}

/** Dials `count` times, or until `limitMs` has passed, and returns the duration of each dial. */
async function dialRepeatedly(
  endpoint: ClientEndpoint,
  count: number,
  concurrency: number,
  limitMs: number,
): Promise<readonly number[]> {
  const deadline = performance.now() + limitMs;
  const times: number[] = [];
  let left = count;
  const dialUntilDone = async (): Promise<void> => {
    while (left > 0 && performance.now() < deadline) {
      left -= 1;
      times.push(await timeDial(endpoint));
    }
  };
  await Promise.all(Array.from({ length: concurrency }, dialUntilDone));
  return times;
}
