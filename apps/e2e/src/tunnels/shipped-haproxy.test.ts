/** Runs the HAProxy configurations of deploy/ and of the manual in front of a published port. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { BALANCER_SOURCE_IP, ECHO_PORT, REPOSITORY } from '@xylem/harness';
import type { ProxyInstance, Rig, Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { programPath } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { SHARED_ROOT_CLUSTER } from '@xylem/e2e-kit/shared/root-cluster';
import { SHIPPED_HAPROXY } from './shipped-haproxy.ts';

const read = (path: string): string => readFileSync(join(REPOSITORY, path), 'utf8');
/** Idle timeouts run this many times faster, so that the pause below stands for two minutes. */
const SPEED_UP = 30;
const PAUSE_MS = 4_000;
const MS_PER_UNIT: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000 };
const PIECE = Buffer.alloc(100_000, 'x');

/** A node that greets and half-closes, and then reads the upload. */
const node = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).end('hello'));
const started: Service[] = [];
let rig: Rig;
let proxy: ProxyInstance;
let publishedPort: number;

before(async () => {
  await once(node.listen(0, '127.0.0.1'), 'listening');
  ({ rig, proxy } = await SHARED_ROOT_CLUSTER.acquire());
  const echo = `127.0.0.1:${(node.address() as AddressInfo).port}`;
  started.push(await rig.startAgent('tokyo', 'a1', { root: proxy.addresses.public, echo }));
  await rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded, 'tokyo/a1')[0], 20_000);
  publishedPort = await rig.publish(`echo.tokyo:${ECHO_PORT}`);
});
after(async () => {
  await Promise.all(started.map((service) => service.stop(0)));
  await SHARED_ROOT_CLUSTER.release();
  node.close();
});

/** Starts HAProxy with a configuration whose addresses, account and size fit this machine. Returns its port. */
async function startShipped(config: string): Promise<number> {
  const address = await rig.freeAddress();
  const local = config
    .replaceAll(/^ +(bind :2\d{4}|server p[2-9]|server-template|user|group).*\n/gm, '')
    .replace(/maxconn \d+/, (shipped) => (config.includes('no strict-limits') ? shipped : 'maxconn 100'))
    .replace('bind :7200', `bind ${address}`)
    .replace('port 9101', `port ${proxy.addresses.ops.split(':')[1]}`)
    .replaceAll(/server p1 .*/g, `server p1 127.0.0.1:${publishedPort} source ${BALANCER_SOURCE_IP}`)
    .replaceAll(
      /(timeout (?:client|server|tunnel)\S*) (\d+)([smh])/g,
      (_, name: string, count: string, unit: string) =>
        `${name} ${Math.ceil((Number(count) * (MS_PER_UNIT[unit] ?? 0)) / SPEED_UP)}ms`,
    );
  const port = Number(address.split(':')[1]);
  const file = join(rig.directory, `haproxy-${port}.cfg`);
  writeFileSync(file, local);
  started.push(rig.run(`haproxy-${port}`, programPath('haproxy', 'haproxy'), ['-db', '-f', file]));
  const greet = async (): Promise<string> =>
    (
      await connect(port, '127.0.0.1')
        .toArray()
        .catch(() => [])
    ).join('');
  await eventually(greet, /^hello$/);
  return port;
}

for (const [name, config] of Object.entries(SHIPPED_HAPROXY)) {
  test(`with ${name}, an upload that pauses after the node has half-closed arrives whole`, async (t) => {
    const port = await startShipped(config);
    const accepted = once(node, 'connection') as Promise<[Socket]>;
    const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => undefined);
    t.after(() => client.destroy());
    const received = (await accepted)[0].toArray() as Promise<Buffer[]>;
    await once(client.resume(), 'end');
    client.write(PIECE);
    await pause(PAUSE_MS);
    client.end(PIECE);
    assert.equal(Buffer.concat(await received).length, 2 * PIECE.length);
  });

  test(`${name} has room for the sealed connections of a site at its limit`, () => {
    const perSite = /Open connections per site \| ([\d,]+)/.exec(read('docs/reference/limits.md'))?.[1] ?? '';
    assert.ok(Number(/maxconn (\d+)/.exec(config)?.[1]) > 4 * Number(perSite.replace(',', '') || Infinity));
  });
}

test('no container needs a file limit that a Docker engine may be unable to grant', () => {
  const { services } = parse(read('docker-compose.yml'), { merge: true }) as {
    services: Record<string, { ulimits?: { nofile?: unknown } }>;
  };
  assert.deepEqual(
    Object.keys(services).filter((name) => services[name].ulimits?.nofile !== undefined),
    [],
  );
  assert.match(SHIPPED_HAPROXY['deploy/haproxy.cfg'], /^ +no strict-limits$/m);
});
