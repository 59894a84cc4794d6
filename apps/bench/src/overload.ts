import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT } from '@xylem/harness';
import type { ProxyInstance, Rig } from '@xylem/harness';
import { limitCpu } from '@xylem/testkit';
import { LoadConnection } from './load.ts';
import { dialRandomSite } from './outage.ts';
import type { Dial } from './outage.ts';
import { RealAgents } from './real-agents.ts';
import { quantile } from './report.ts';
import { freePort, portOfAddress, runCommand, startNode, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';
import { readUsage } from './usage.ts';

const TABLE = 'A reconnect storm on a slow root proxy';
const HEALTHY_SITES = 30;
const DIAL_INTERVAL_MS = 1_000;
const LIST_INTERVAL_MS = 10_000;

/** Reconnects a fleet to a root proxy that has a fraction of a core, while users dial the sites that stayed. */
export async function benchOverload({ rig, options, report }: BenchRun): Promise<void> {
  const { agents, cores, seconds, checkout, hasBulk } = options;
  const record = (row: string, value: number): void =>
    report.record(TABLE, row, `${agents} agents, ${cores} cores`, value);
  report.version('xylem', xylemVersion());
  await rig.startRegistry();
  const [proxy, node] = [await rig.startProxy('p1'), await startNode(rig)];
  const link = await startLink(await freePort(rig), portOfAddress(proxy.addresses.public));
  const [healthy, fleet] = [new RealAgents(rig, node, 1), new RealAgents(rig, node, 1)];
  await healthy.start(proxy.addresses.public, 0, HEALTHY_SITES, checkout);
  await fleet.start(link.address, HEALTHY_SITES, agents, checkout);
  await Promise.all([healthy.settle([proxy]), fleet.settle([proxy])]);
  const reconnect = async (): Promise<void> => {
    await delay(2_000);
    link.cut();
    await delay(500);
  };
  const cpuBefore = readUsage(proxy.service.pid).cpuSeconds;
  await reconnect().then(() => fleet.settle([proxy]));
  record('seconds of work', (readUsage(proxy.service.pid).cpuSeconds - cpuBefore) / cores);
  await dialRandomSite([proxy], HEALTHY_SITES);
  const lift = limitCpu(proxy.service.pid, cores);
  try {
    const stopUsers = startUsers(rig, proxy, hasBulk);
    await reconnect();
    let [back, mostSeconds] = [0, Infinity];
    const elapsed = (): number => (performance.now() - link.cutAt) / 1_000;
    while (back < agents && elapsed() < seconds) {
      back = await delay(1_000).then(() => fleet.countClaimed());
      if (back >= 0.9 * agents) mostSeconds = Math.min(mostSeconds, elapsed());
    }
    if (mostSeconds < Infinity) record('seconds until 90 % are back', mostSeconds);
    record(`agents back within ${seconds} s`, back);
    record('connections per agent', link.connections / agents);
    await stopUsers(record);
  } finally {
    lift();
    for (const each of [healthy, fleet]) each.close();
  }
  report.about(
    "The agents run the product's code in one process, and lose their tunnels together. The work is the CPU time of the same storm without a limit, divided by the root proxy's share of a core.",
    `A user dials one of ${HEALTHY_SITES} connected sites every second with HTTP CONNECT, and runs \`xylem ls\` for one site every ten seconds.`,
  );
}

interface Link {
  readonly address: string;
  readonly cut: () => void;
  cutAt: number;
  /** The number of connections since the cut. */
  connections: number;
}

/** Starts a relay that gives each connection a source address of its own, as agents have. */
async function startLink(port: number, target: number): Promise<Link> {
  const open = new Set<Socket>();
  const cut = (): void => {
    for (const socket of open) socket.destroy();
    [link.connections, link.cutAt] = [0, performance.now()];
  };
  const link = { address: `127.0.0.1:${port}`, cut, cutAt: 0, connections: 0 };
  const server = createServer({ noDelay: true }, (client) => {
    link.connections += 1;
    const localAddress = `127.1.${(link.connections >> 8) % 256}.${link.connections % 256}`;
    const upstream = connect({ host: '127.0.0.1', port: target, localAddress, noDelay: true });
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      open.add(from);
      from
        .on('error', () => to.destroy())
        .once('close', () => open.delete(from))
        .pipe(to);
    }
  });
  await once(server.listen({ port, host: '127.0.0.1', backlog: 4_096 }).unref(), 'listening');
  return link;
}

/** Returns the function that stops the users and records their results. */
function startUsers(
  rig: Rig,
  proxy: ProxyInstance,
  hasBulk: boolean,
): (record: (row: string, value: number) => void) => Promise<void> {
  const dials: Promise<Dial>[] = [];
  const lists: Promise<unknown>[] = [];
  const list = (): Promise<unknown> =>
    runCommand(userCommand(rig, proxy.addresses.public, 'ls', 'leaf-1')).catch(console.error);
  const timers = [
    setInterval(() => dials.push(dialRandomSite([proxy], HEALTHY_SITES)), DIAL_INTERVAL_MS).unref(),
    setInterval(() => lists.push(list()), LIST_INTERVAL_MS).unref(),
  ];
  const bulk = { isRunning: hasBulk, megabytes: 0 };
  const download = async (): Promise<void> => {
    const endpoint = { port: portOfAddress(proxy.addresses.public), node: `echo.leaf-0:${ECHO_PORT}` };
    const connection = await LoadConnection.open(endpoint);
    for (; bulk.isRunning; bulk.megabytes += 32) await connection.transfer('down', 32_000_000);
    connection.close();
  };
  const downloaded = Promise.allSettled(hasBulk ? [download()] : []);
  return async (record) => {
    timers.forEach(clearInterval);
    bulk.isRunning = false;
    const done = await Promise.all(dials);
    const problems = done.flatMap(({ problem }) => problem ?? []);
    for (const problem of problems) console.error(problem);
    record('% of dials that failed', (100 * problems.length) / done.length);
    record(
      'ms per dial, p50',
      quantile(
        done.map(({ delayMs }) => delayMs),
        0.5,
      ),
    );
    record('failed runs of xylem ls', (await Promise.all(lists)).filter((output) => output === undefined).length);
    for (const result of await downloaded) {
      if (result.status === 'rejected') throw result.reason;
      record('MB downloaded meanwhile', bulk.megabytes);
    }
  };
}
