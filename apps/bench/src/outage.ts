import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { DOMAIN, ECHO_PORT } from '@xylem/harness';
import type { ProxyInstance } from '@xylem/harness';
import { startHaproxy } from '@xylem/testkit';
import type { HaproxyProcess } from '@xylem/testkit';
import { LoadConnection } from './load.ts';
import { RealAgents } from './real-agents.ts';
import { quantile } from './report.ts';
import { portOfAddress, startNode, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { readUsage } from './usage.ts';

const TABLE = 'One of five root proxies is killed';
const TUNNELS_PER_AGENT = 2;
/** Each process has its own HAProxy, so that neither needs more than 20,000 file descriptors. */
const AGENTS_PER_PROCESS = 2_500;
const BALANCER_CONNECTIONS = 9_500;
const DIAL_INTERVAL_MS = 50;
/** Without this limit, dials would pile up on a machine that is too slow for the fleet. */
const MAX_PENDING_DIALS = 8;
/** How long dials run before the kill. */
const LEAD_MS = 5_000;
/** Dials run at least this long after the kill, which outlasts the dead root proxy's lease. */
const MIN_OUTAGE_MS = 20_000;

export interface Dial {
  readonly startedAt: number;
  readonly delayMs: number;
  readonly isConnected: boolean;
  readonly problem?: string;
}

/** Kills one of five root proxies while random sites are dialled. The exit status is 1 if a dial fails. */
export async function benchOutage({ createRig, options: { agents }, report }: BenchRun): Promise<void> {
  const record = (row: string, value: number): void => report.record(TABLE, row, `${agents} agents`, value);
  report.version('xylem', xylemVersion());
  const rig = await createRig({ registry: { tunnelsPerAgent: TUNNELS_PER_AGENT } });
  await rig.startRegistry();
  const victim = await rig.startProxy('p1');
  const survivors = await Promise.all(['p2', 'p3', 'p4', 'p5'].map((id) => rig.startProxy(id)));
  const proxies = [victim, ...survivors];
  const fleet = new RealAgents(rig, await startNode(rig), TUNNELS_PER_AGENT);
  const balancers: HaproxyProcess[] = [];
  const dials: Promise<Dial>[] = [];
  let dialling: NodeJS.Timeout | undefined;
  try {
    await startBalanced(fleet, agents, proxies, balancers);
    record('seconds until every agent has two tunnels', await fleet.settle(proxies));
    const groups = { agents: fleet.processes, 'root proxies': proxies.map(({ service }) => service) };
    for (const [name, services] of Object.entries(groups)) {
      record(`CPU seconds of all ${name} until then`, sumCpuSeconds(services));
      record(
        `resident MiB of all ${name}`,
        services.reduce((sum, { pid }) => sum + readUsage(pid).residentMib, 0),
      );
    }
    await fleet.collectGarbage(proxies);
    let pending = 0;
    dialling = setInterval(() => {
      if (pending === MAX_PENDING_DIALS) return;
      pending += 1;
      dials.push(dialRandomSite(survivors, agents).finally(() => (pending -= 1)));
    }, DIAL_INTERVAL_MS);
    await delay(LEAD_MS);
    victim.service.kill('SIGKILL');
    const killedAt = performance.now();
    const living = { ...groups, 'root proxies': survivors.map(({ service }) => service) };
    const cpuAtKill = Object.values(living).map(sumCpuSeconds);
    const [seconds] = await Promise.all([fleet.settle(survivors), delay(MIN_OUTAGE_MS)]);
    clearInterval(dialling);
    record('seconds from the kill until every agent has two tunnels again', seconds);
    for (const [index, [name, services]] of Object.entries(living).entries())
      record(`CPU seconds of all ${name} in that time`, sumCpuSeconds(services) - (cpuAtKill[index] ?? 0));
    record('ms, longest stall of a process that runs agents', fleet.longestStallMs(killedAt));
    recordDials(await Promise.all(dials), killedAt, record);
  } finally {
    clearInterval(dialling);
    fleet.close();
    await Promise.all(balancers.map((balancer) => balancer.dispose()));
  }
  report.about(
    "Each agent is its own site with its own certificate, and runs the product's discovery, TLS, gRPC, policy checks and lanes. Up to 2,500 share a process, without certificate renewal, audit log, ops port or upgrades. An agent begins a tunnel only while its process's event loop is on time, because real agents share no CPU. Each process collects its garbage before the dials start. They connect through HAProxy, which routes by server name.",
    'Every 50 ms, unless eight dials are pending, a random site is dialled with HTTP CONNECT through one of the four surviving root proxies, and one byte is echoed. The client does not retry.',
  );
}

function sumCpuSeconds(services: readonly { readonly pid: number }[]): number {
  return services.reduce((sum, { pid }) => sum + readUsage(pid).cpuSeconds, 0);
}

function recordDials(dials: readonly Dial[], killedAt: number, record: (row: string, value: number) => void): void {
  const broken = dials.filter(({ problem }) => problem !== undefined);
  const failed = broken.filter(({ isConnected, startedAt }) => !isConnected || startedAt > killedAt);
  const delaysMs = dials.filter(({ startedAt }) => startedAt > killedAt).map(({ delayMs }) => delayMs);
  record('dials', dials.length);
  record('failed dials', failed.length);
  record('connections from before the kill that broke after a successful dial', broken.length - failed.length);
  record('ms per dial after the kill, p50', quantile(delaysMs, 0.5));
  record('ms per dial after the kill, p99', quantile(delaysMs, 0.99));
  for (const { startedAt, delayMs, problem } of broken)
    console.error(
      `a dial ${Math.round(startedAt - killedAt)} ms after the kill failed in ${Math.round(delayMs)} ms: ${problem}`,
    );
  if (failed.length > 0) process.exitCode = 1;
}

export async function dialRandomSite(proxies: readonly ProxyInstance[], sites: number): Promise<Dial> {
  const port = portOfAddress(proxies[randomInt(proxies.length)]?.addresses.public ?? '');
  const startedAt = performance.now();
  let connection: LoadConnection | undefined;
  const finish = (): Dial => ({
    startedAt,
    delayMs: performance.now() - startedAt,
    isConnected: connection !== undefined,
  });
  try {
    connection = await LoadConnection.open({ port, node: `echo.leaf-${randomInt(sites)}:${ECHO_PORT}` });
    connection.startEcho();
    await connection.echo(Buffer.from('x'));
    return finish();
  } catch (error) {
    return { ...finish(), problem: errorMessage(error) };
  } finally {
    connection?.close();
  }
}

/** Starts the fleet's processes, each behind its own HAProxy, which is added to `balancers`. */
async function startBalanced(
  fleet: RealAgents,
  count: number,
  proxies: readonly ProxyInstance[],
  balancers: HaproxyProcess[],
): Promise<void> {
  const servers = proxies.map(({ id, addresses }) => ({ name: id, address: addresses.public }));
  for (let first = 0; first < count; first += AGENTS_PER_PROCESS) {
    const balancer = await startHaproxy({ mode: 'sni', domain: DOMAIN, servers, maxConnections: BALANCER_CONNECTIONS });
    balancers.push(balancer);
    await fleet.start(balancer.address, first, Math.min(AGENTS_PER_PROCESS, count - first));
  }
}
