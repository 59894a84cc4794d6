/** Measures `xylem share`: its start, its cost per request, and the effect of many starting shares on other dials. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { Agent, get } from 'node:https';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { childEnvironment, ECHO_PORT, POLICY } from '@xylem/harness';
import { timeDial } from './load.ts';
import { quantile } from './report.ts';
import { READY_MS, freePort, helperCommand, portOfAddress, retryUntilReady, startNode, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';

const APP = 'web-berlin.localhost';
const SHARING = 'sharing:\n  - { allow: [everyone], domain: share.localhost }\n';
const [USERS, SHARES_PER_USER] = [20, 10];
const DIAL_PAUSE_MS = 20;
const IDLE_MS = 3_000;
const TABLE = 'xylem share';

interface Setting extends BenchRun {
  readonly root: string;
  /** The port of the web server behind both the share and the app. */
  readonly port: number;
  /** Resolves with the duration of a request as the signed-in user. Rejects unless the web server answered it. */
  readonly request: (host: string) => Promise<number>;
}

export async function benchShare(run: BenchRun): Promise<void> {
  run.report.version('xylem', xylemVersion());
  const rig = await run.createRig({ policy: POLICY + SHARING });
  const [port, node] = [await freePort(rig), await startNode(rig)];
  const server = createServer((_request, response) => response.end('up')).listen(port, '127.0.0.1');
  await rig.startRegistry();
  const { public: root } = (await rig.startProxy('p1')).addresses;
  const nodes = [
    { name: 'web', ports: [{ port: 80, address: `127.0.0.1:${port}` }] },
    { name: 'echo', ports: [{ port: ECHO_PORT, address: `127.0.0.1:${node}` }] },
  ];
  const agent = await rig.startAgent('berlin', 'a1', { root, config: { nodes } });
  const pool = new Agent({ keepAlive: true, rejectUnauthorized: false });
  const request: Setting['request'] = async (host) => {
    const startedAt = performance.now();
    const headers = { host, 'xylem-authorization': `Bearer ${rig.accessToken}` };
    const sent = get({ host: '127.0.0.1', port: portOfAddress(root), servername: host, headers, agent: pool });
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const body = await text(response);
    if (body !== 'up') throw new Error(`${host} answered ${response.statusCode}: ${body}`);
    return performance.now() - startedAt;
  };
  const setting = { ...run, rig, root, port, request };
  try {
    await retryUntilReady([agent], () => request(APP));
    for (let round = 0; round < run.options.rounds; round += 1) await measureOneShare(setting);
    await measureManyShares(setting);
  } finally {
    pool.destroy();
    server.close().closeAllConnections();
  }
  run.report.about(
    `The address works when the first request to it has succeeded. Requests to the share and to an app with the same web server alternate, one at a time, on open connections. The ${USERS * SHARES_PER_USER} shares belong to ${USERS} users and run in one process on the same machine, while a published port is dialled every ${DIAL_PAUSE_MS} ms.`,
  );
}

async function measureOneShare({ rig, root, port, request, options, report }: Setting): Promise<void> {
  const [program, ...args] = userCommand(rig, root, 'share', `${port}`);
  const startedAt = performance.now();
  const child = spawn(program, args, { env: childEnvironment(), stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  try {
    const lines = createInterface(child.stdout);
    const [url] = (await once(lines, 'line', { signal: AbortSignal.timeout(READY_MS) })) as [string];
    const { hostname } = new URL(url);
    await request(hostname);
    report.record(TABLE, 'ms from the command until the address works', 'xylem', performance.now() - startedAt);
    const [share, app]: [number[], number[]] = [[], []];
    for (let count = 0; count < 2 * options.dials; count += 1) {
      share.push(await request(hostname));
      app.push(await request(APP));
    }
    // The first half warms up the JIT compilers.
    const [shareMs = 0, appMs = 0] = [share, app].map((samples) => quantile(samples.slice(options.dials), 0.5));
    report.record(TABLE, 'ms per request through a share, p50', 'xylem', shareMs);
    report.record(TABLE, 'ms per request to an app, p50', 'xylem', appMs);
    report.record(TABLE, 'ratio of the two', 'xylem', shareMs / appMs);
  } finally {
    child.kill('SIGINT');
    await closed;
  }
}

async function measureManyShares({ rig, root, port, report }: Setting): Promise<void> {
  const published = { port: await rig.publish(`echo.berlin:${ECHO_PORT}`) };
  const logins: string[] = [];
  while (logins.length < USERS) logins.push(await rig.addUser(`developer${logins.length}`));
  const [program, ...args] = helperCommand('shares', root, `${port}`, `${SHARES_PER_USER}`, ...logins);
  const shares = rig.run('shares', program, args);
  const hasPrinted = (line: string): boolean => {
    if (shares.exit !== undefined) throw shares.failure('exited:');
    return shares.tail().includes(line);
  };
  const dialUntil = async (when: string, isOver: () => boolean): Promise<void> => {
    const samples: number[] = [];
    for (; !isOver(); await delay(DIAL_PAUSE_MS)) samples.push(await timeDial(published));
    report.record(TABLE, `ms per dial ${when}, p50`, 'xylem', quantile(samples, 0.5));
    report.record(TABLE, `ms per dial ${when}, p99`, 'xylem', quantile(samples, 0.99));
  };
  while (!hasPrinted('loaded')) await timeDial(published);
  const idleUntil = performance.now() + IDLE_MS;
  await dialUntil('without shares', () => performance.now() > idleUntil);
  const startedAt = performance.now();
  shares.writeLine('start');
  await dialUntil(`while ${USERS * SHARES_PER_USER} shares start`, () => hasPrinted('all shares work'));
  report.record(TABLE, 's until all of these shares work', 'xylem', (performance.now() - startedAt) / 1_000);
}
