import { setTimeout as delay } from 'node:timers/promises';
import { startDelayedLink } from '../distance.ts';
import { quantile } from '../report.ts';
import { xylemVersion } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { REGIONS_RIG, REGION_DISTANCE_MS, TwoRegions } from './deployment.ts';
import type { Exchange } from './deployment.ts';

const TABLE = 'Round trips between neighbours, with a second region';
const CONNECTIONS = 12;
const ROUND_TRIPS = 5;
/** The time between the start of `xylem forward` and its first connection. */
const SETTLE_MS = 10_000;
const SETUPS = [
  { column: 'one load balancer', site: 'one', other: 'equal' },
  { column: 'one in each region', site: 'each', other: 'backup' },
] as const;

export async function benchRegions(run: BenchRun): Promise<void> {
  const { createRig, options, report } = run;
  report.version('xylem', xylemVersion());
  await startDelayedLink(run.rig, REGION_DISTANCE_MS);
  const regions = await TwoRegions.start(await createRig(REGIONS_RIG));
  try {
    for (const { column, site, other } of SETUPS) {
      const root = await regions.startBalancer(regions.near, other);
      await regions.startSite(site, root);
      for (let round = 0; round < options.rounds; round += 1) {
        const forward = await regions.startForward(site, root);
        await delay(SETTLE_MS);
        await measure(run, 'xylem forward', column, () => forward.open());
        forward.stop();
        await measure(run, 'xylem ssh', column, () => regions.openSsh(site, root));
        await measure(run, 'page', column, () => regions.openPage(site, root));
      }
    }
  } finally {
    await regions.close();
  }
  report.about(
    `The user, the agent, HAProxy and one root proxy are neighbours, and a second root proxy is ${REGION_DISTANCE_MS} ms of round trip away. One load balancer alternates between the two; with one in each region, the distant root proxy is only a backup.`,
    `Each round opens ${CONNECTIONS} connections one after another and keeps them open, so that none reuses a lane. A connection's round trip is the median of ${ROUND_TRIPS}. Rounds: ${options.rounds}.`,
    '`xylem ssh` runs with `--root`, so every command connects by itself, without the resident process.',
  );
}

async function measure({ report }: BenchRun, name: string, column: string, open: () => Exchange): Promise<void> {
  const exchanges: Exchange[] = [];
  const [firstMs, roundTripsMs]: [number[], number[]] = [[], []];
  while (exchanges.length < CONNECTIONS) {
    const exchange = open();
    exchanges.push(exchange);
    firstMs.push(await timeRoundTrip(exchange));
    const timesMs: number[] = [];
    while (timesMs.length < ROUND_TRIPS) timesMs.push(await timeRoundTrip(exchange));
    roundTripsMs.push(quantile(timesMs, 0.5));
  }
  for (const exchange of exchanges) exchange.close();
  const detours = roundTripsMs.filter((ms) => ms >= REGION_DISTANCE_MS).length;
  report.record(TABLE, `${name}: connections with a detour, of ${CONNECTIONS}`, column, detours);
  report.record(TABLE, `${name}: ms per round trip, median`, column, quantile(roundTripsMs, 0.5));
  report.record(TABLE, `${name}: ms per round trip, slowest connection`, column, Math.max(...roundTripsMs));
  report.record(TABLE, `${name}: ms to the first answer, median`, column, quantile(firstMs, 0.5));
}

async function timeRoundTrip(exchange: Exchange): Promise<number> {
  const startedAt = performance.now();
  await exchange.roundTrip(1);
  return performance.now() - startedAt;
}
