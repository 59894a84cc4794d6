/** Measures how one client's 2,000 connections come back after failures, with every process on one core. */
import { execFileSync } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { ConnectionCrowd, ECHO_PORT } from '@xylem/harness';
import type { CrowdMember, Rig, Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startHaproxy } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { READY_MS, freePort, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';

const CONNECTIONS = 2_000;
/** A sealed connection passes the load balancer four times. */
const BALANCER_CONNECTIONS = 9_000;
const BUSY = 200;
const MESSAGE_PAUSE_MS = 500;
const SETTLE_MS = 3_000;
const TABLE = '2,000 connections of one client, 200 of them busy, on one core';

/** Each failure gets a deployment of its own, so that all connections have a lane when it happens. */
export async function benchStorm({ createRig, report }: BenchRun): Promise<void> {
  report.version('xylem', xylemVersion());
  const restoreCores = useOneCore();
  for (const [what, failure] of Object.entries(FAILURES)) {
    const rig = await createRig();
    const figures = await measure(rig, failure);
    await rig.close();
    for (const [column, value] of Object.entries(figures)) report.record(TABLE, what, column, value);
  }
  restoreCores();
  report.about(
    `The ${CONNECTIONS.toLocaleString('en')} sealed connections use one xylem forward. The busy ones send a message every ${MESSAGE_PAUSE_MS} ms, half of them from the user and half from the node.`,
    'Recovery time is measured from the moment that the killed process exits or the restarted processes are ready. The restarted server is a registry and the only root proxy.',
    'Afterwards every connection carries a message each way, or counts as lost.',
  );
}

interface Servers {
  readonly rig: Rig;
  readonly registry: Service;
  readonly proxy: Service;
  restartBalancer(): Promise<unknown>;
}

interface Failure {
  /** Whether a second root proxy starts once the connections are open. */
  readonly hasSpare?: boolean;
  /** Resolves when a route can exist again. */
  act(servers: Servers): Promise<unknown>;
}

const FAILURES: Readonly<Record<string, Failure>> = {
  'root proxy killed': { hasSpare: true, act: ({ proxy }) => stop(proxy, 'SIGKILL') },
  'load balancer restarted': { act: (servers) => servers.restartBalancer() },
  'server restarted': {
    act: async ({ rig, registry, proxy }) => {
      await Promise.all([stop(registry, 'SIGKILL'), stop(proxy, 'SIGKILL')]);
      await rig.startRegistry();
      await rig.startProxy('p1');
    },
  },
};

async function measure(rig: Rig, { hasSpare = false, act }: Failure): Promise<Record<string, number>> {
  const registry = await rig.startRegistry();
  const proxies = await Promise.all((hasSpare ? ['p1', 'p2'] : ['p1']).map((id) => rig.startProxy(id)));
  const [first, spare] = proxies;
  if (first === undefined) throw new Error('no root proxy was started');
  if (spare !== undefined) await stop(spare.service, 'SIGKILL');
  const servers = proxies.map(({ id, addresses }) => ({ name: id, address: addresses.public }));
  const balancer = await startHaproxy({ mode: 'roundrobin', servers, maxConnections: BALANCER_CONNECTIONS });
  const crowd = await ConnectionCrowd.create();
  try {
    const claimed = (count: number): Promise<unknown> =>
      rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded, 'berlin/a1')[count - 1], READY_MS);
    await rig.startAgent('berlin', 'a1', { root: balancer.address, echo: crowd.address });
    await claimed(1);
    const { port, forward } = await startForward(rig, balancer.address);
    await crowd.open(port, CONNECTIONS).catch((error: unknown) => {
      throw forward.failure(`opened only ${crowd.members.length} connections (${errorMessage(error)}):`);
    });
    if (spare !== undefined) await rig.startProxy(spare.id).then(() => claimed(2));
    const fail = (): Promise<unknown> =>
      act({ rig, registry, proxy: first.service, restartBalancer: () => balancer.restart() });
    const backMs = await timeBusyConnections(crowd, fail);
    const checks = crowd.members.map((member) => crowd.send(member, 'node').then(() => crowd.send(member, 'user')));
    const lost = (await Promise.allSettled(checks)).filter(({ status }) => status === 'rejected').length;
    return {
      'ms until the first busy connection resumes': Math.min(...backMs),
      'ms until all busy connections resume': Math.max(...backMs),
      'connections lost': lost,
    };
  } finally {
    crowd.close();
    await balancer.dispose();
  }
}

/** Returns when each busy connection delivered its first message after `fail` had resolved, counted from then. */
async function timeBusyConnections(crowd: ConnectionCrowd, fail: () => Promise<unknown>): Promise<number[]> {
  let [failedAt, pending] = [Infinity, BUSY];
  const run = async (member: CrowdMember, index: number): Promise<number> => {
    let backMs: number | undefined;
    await delay((index * MESSAGE_PAUSE_MS) / BUSY);
    while (pending > 0) {
      const isLost = await crowd.send(member, index % 2 === 0 ? 'user' : 'node').then(
        () => false,
        () => true,
      );
      if (backMs === undefined && (isLost || performance.now() > failedAt)) {
        backMs = Math.max(0, performance.now() - failedAt);
        pending -= 1;
      }
      if (isLost) break;
      await delay(MESSAGE_PAUSE_MS);
    }
    return backMs ?? 0;
  };
  const running = Promise.all(crowd.members.filter((_, index) => index % (CONNECTIONS / BUSY) === 0).map(run));
  await delay(SETTLE_MS);
  await fail();
  failedAt = performance.now();
  return running;
}

export async function startForward(rig: Rig, root: string): Promise<{ port: number; forward: Service }> {
  const port = await freePort(rig);
  const [program, ...args] = userCommand(rig, root, 'forward', `${port}:echo.berlin:${ECHO_PORT}`);
  const forward = rig.run('forward', program, args);
  // A probe would count against the user's connection limit.
  await eventually('the forward to listen', () => forward.tail().includes(`127.0.0.1:${port}`), {
    timeoutMs: READY_MS,
    describe: () => forward.tail(),
  });
  return { port, forward };
}

async function stop(service: Service, signal: NodeJS.Signals): Promise<void> {
  service.kill(signal);
  await service.exited;
}

/** Confines this process and the ones that it starts to one core. Returns a function that undoes that. */
function useOneCore(): () => void {
  const taskset = (...args: readonly string[]): string =>
    execFileSync('taskset', [...args, `${process.pid}`], { encoding: 'utf8' });
  const cores = taskset('-cp').trim().split(' ').at(-1) ?? '0';
  taskset('-acp', `${Number.parseInt(cores)}`);
  return () => void taskset('-acp', cores);
}
