/**
 * `region-routes.ts <earlier xylem command>...`, in an empty network namespace: prints as JSON how often each
 * connection's payload crossed the link between two regions. One is the least for a site in the other region.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Rig } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { eventually } from '@xylem/testkit/eventually';
import { countLinkBytes, enableLoopback, startDelayedLink } from '../distance.ts';
import { REGIONS_RIG, REGION_DISTANCE_MS, TwoRegions } from '../regions/deployment.ts';
import type { Exchange } from '../regions/deployment.ts';

/** Far more than the handshakes and heartbeats that cross the link in the meantime. */
const PAYLOAD_BYTES = 262_144;

/** Opens connections one after another. With `reuse` each closes before the next, and otherwise all stay open. */
async function countCrossings(count: number, open: () => Exchange, kind: 'echo' | 'page' | 'reuse'): Promise<number[]> {
  const [exchanges, crossings]: [Exchange[], number[]] = [[], []];
  while (crossings.length < count) {
    const exchange = open();
    exchanges.push(exchange);
    await exchange.roundTrip(1);
    const before = countLinkBytes();
    await exchange.roundTrip(PAYLOAD_BYTES);
    crossings.push(Math.round((countLinkBytes() - before) / PAYLOAD_BYTES / (kind === 'page' ? 1 : 2)));
    if (kind === 'reuse') exchange.close();
  }
  for (const exchange of exchanges) exchange.close();
  return crossings;
}

async function runScenarios(rig: Rig, regions: TwoRegions, earlier: Command): Promise<object> {
  const { near, far } = regions;
  const one = await regions.startBalancer(near, 'equal');
  const [nearOwn, farOwn] = [await regions.startBalancer(near, 'backup'), await regions.startBalancer(far, 'backup')];
  await Promise.all([
    regions.startSite('one', one),
    regions.startSite('old', one, earlier),
    regions.startSite('each', nearOwn),
    regions.startSite('far', farOwn),
  ]);
  const forward = await regions.startForward('one', one);
  // A new login hears of the other region one round trip after its first lane has opened.
  await eventually(() => existsSync(join(rig.user.path, 'next-region-ms')));
  const countForwards = async (count: number, ...args: Parameters<TwoRegions['startForward']>): Promise<number[]> =>
    countCrossings(count, (await regions.startForward(...args)).open, 'echo');
  const routes = {
    forward: await countCrossings(12, forward.open, 'echo'),
    reused: await countCrossings(12, forward.open, 'reuse'),
    ssh: await countCrossings(6, () => regions.openSsh('one', one), 'echo'),
    pageAtNearProxy: await countCrossings(6, () => regions.openPage('one', near.addresses.public), 'page'),
    eachForward: await countForwards(4, 'each', nearOwn),
    eachPage: await countCrossings(4, () => regions.openPage('each', nearOwn), 'page'),
    farSite: await countForwards(4, 'far', nearOwn),
    earlierAgent: await countForwards(4, 'old', one),
    earlierClient: await countForwards(4, 'one', one, earlier),
  };
  const warnings = [near, far].flatMap(({ id }) =>
    readFileSync(rig.logFileOf(id), 'utf8')
      .split('\n')
      .filter((line) => line.includes(EVENT.handshakeFailed)),
  );
  const ownForward = await regions.startForward('each', nearOwn);
  const survivors = [forward.open(), forward.open(), regions.openSsh('one', one), ownForward.open()];
  for (const exchange of survivors) await exchange.roundTrip(1);
  // A lost region closes no connection.
  near.service.kill('SIGSTOP');
  const inFlight = survivors.map((exchange) => exchange.roundTrip(PAYLOAD_BYTES));
  const resumed = (await Promise.allSettled(inFlight)).map(({ status }) => status);
  for (const exchange of survivors) await exchange.roundTrip(1).finally(() => exchange.close());
  return { ...routes, warnings, resumed, withoutNearProxy: await countCrossings(2, forward.open, 'echo') };
}

enableLoopback();
const [program = '', ...args] = process.argv.slice(2);
const [link, rig] = [await Rig.create(), await Rig.create(REGIONS_RIG)];
try {
  await startDelayedLink(link, REGION_DISTANCE_MS);
  const regions = await TwoRegions.start(rig);
  try {
    console.log(JSON.stringify(await runScenarios(rig, regions, [program, ...args])));
  } finally {
    await regions.close();
  }
} finally {
  await rig.close();
  await link.close();
}
