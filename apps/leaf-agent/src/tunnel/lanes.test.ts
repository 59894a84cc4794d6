import assert from 'node:assert/strict';
import { Socket, connect, createServer as createTcpServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { LaneServer } from '@xylem/testkit/lane-server';
import type { Lane } from '@xylem/connection';
import { CertificateIssuer, createRootCa, memoryTlsSource } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { DOMAIN, Mailbox, promptly } from '../testing/root.ts';
import { SpareLanePool } from './lanes.ts';
import type { AgentLanePoolOptions } from './lanes.ts';

const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });

async function tlsOf(identity: Identity, by: CertificateIssuer = authority): Promise<AgentLanePoolOptions['tls']> {
  const { ca, cert, key } = await by.issue(identity, 3_600_000);
  return memoryTlsSource({ ca, cert, key: key.reveal() });
}

interface Balancer {
  readonly address: string;
  /** Lanes that each root proxy accepted. */
  readonly arrived: ReadonlyMap<string, Mailbox<Lane>>;
  /** Backends for the next connections. `silent` accepts and never responds, and `none` closes the connection. */
  readonly next: string[];
  readonly connections: number;
}

/** Starts root proxies p1 and p2 behind a load balancer that the test controls. */
async function startBalancer(t: TestContext): Promise<Balancer> {
  const ports = new Map<string, number>();
  const arrived = new Map<string, Mailbox<Lane>>();
  for (const proxy of ['p1', 'p2']) {
    const lanes = new Mailbox<Lane>();
    const tls = await tlsOf({ kind: 'proxy', proxy });
    const server = new LaneServer({ tls, services: [] }, (lane) => lanes.put(lane));
    ports.set(proxy, await server.listen());
    arrived.set(proxy, lanes);
    t.after(() => server.close());
  }
  const next: string[] = [];
  const sockets = new Set<Socket>();
  let connections = 0;
  const balancer = createTcpServer((socket) => {
    connections += 1;
    sockets.add(socket.on('error', () => undefined));
    const to = next.shift() ?? 'p1';
    if (to === 'none') return void socket.destroy();
    const port = ports.get(to);
    if (port === undefined) return;
    const onward = connect(port, '127.0.0.1').on('error', () => undefined);
    sockets.add(onward);
    socket.pipe(onward).pipe(socket);
  });
  await new Promise<void>((resolve) => balancer.listen(0, '127.0.0.1', resolve));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    balancer.close();
  });
  return {
    address: `127.0.0.1:${(balancer.address() as AddressInfo).port}`,
    arrived,
    next,
    get connections() {
      return connections;
    },
  };
}

async function lanesTo(
  { address }: Pick<Balancer, 'address'>,
  changes: Partial<AgentLanePoolOptions> = {},
): Promise<SpareLanePool> {
  const tls = await tlsOf({ kind: 'agent', leaf: 'berlin', agent: 'a1' });
  return new SpareLanePool({
    root: address,
    proxy: undefined,
    domain: DOMAIN,
    tls,
    refusal: () => undefined,
    onFailed: () => undefined,
    ...changes,
  });
}

/** A dial handler that rejects every dial. */
const NO_NODES = { dial: () => Promise.resolve(false), reportLaneFailure: () => undefined };

async function arrives({ arrived }: Balancer, proxy: string): Promise<Lane> {
  const lane = await arrived.get(proxy)?.take(`a lane at ${proxy}`);
  assert.ok(lane);
  return lane;
}

test('a lane that reaches a different root proxy is pooled for that root proxy', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer);
  for (const proxy of ['p1', 'p2']) lanes.tunnelOpened(proxy, 't1', NO_NODES);
  balancer.next.push('p2', 'p1');
  lanes.wanted('p1');
  const other = await arrives(balancer, 'p2');
  await arrives(balancer, 'p1');
  assert.equal(other.isOpen, true);
});

test('a metered agent names its only root proxy, and tries without the name if that fails', async (t) => {
  const hellos = new Mailbox<boolean>();
  const server = createTcpServer((socket) => {
    socket
      .on('error', () => undefined)
      .once('data', (hello) => {
        hellos.put(hello.includes(`p1.${DOMAIN}`));
        socket.destroy();
      });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const lanes = await lanesTo({ address: `127.0.0.1:${(server.address() as AddressInfo).port}` }, { metered: true });
  t.after(() => {
    lanes.tunnelClosed('p1', 't1');
    server.close();
  });
  lanes.tunnelOpened('p1', 't1', NO_NODES);
  lanes.wanted('p1');
  assert.equal(await hellos.take('a ClientHello'), true);
  for (let isNamed = true; isNamed;) isNamed = await hellos.take('a ClientHello without the name');
});

test('a lane that reaches a root proxy without a tunnel is closed', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer);
  lanes.tunnelOpened('p1', 't1', NO_NODES);
  balancer.next.push('p2', 'p1');
  lanes.wanted('p1');
  await promptly((await arrives(balancer, 'p2')).closed, 'its end');
  await arrives(balancer, 'p1');
});

test('idle lanes close with the last tunnel to their root proxy', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer);
  for (const id of ['t1', 't2']) lanes.tunnelOpened('p1', id, NO_NODES);
  lanes.wanted('p1');
  const lane = await arrives(balancer, 'p1');
  lanes.tunnelClosed('p1', 't1');
  assert.equal(lane.isOpen, true, 'one tunnel is left');
  lanes.tunnelClosed('p1', 't2');
  await promptly(lane.closed, 'the end at the root proxy');
});

test('A26: limits a root proxy to 256 idle lanes, and starts with 4 at a time', async (t) => {
  const balancer = await startBalancer(t);
  const checkCertificate = t.mock.fn(() => undefined);
  const lanes = await lanesTo(balancer, { refusal: checkCertificate });
  lanes.tunnelOpened('p1', 't1', NO_NODES);
  t.after(() => lanes.tunnelClosed('p1', 't1'));
  const connects = t.mock.method(Socket.prototype, 'connect');
  for (let wanted = 0; wanted < 2_000; wanted += 1) lanes.wanted('p1');
  await setImmediate();
  const ports = connects.mock.calls.map((call) => (call.arguments.flat()[0] as unknown as { port: number }).port);
  assert.equal(ports.filter((port) => balancer.address.endsWith(`:${port}`)).length, 4);
  await lanes.opened('p1');
  assert.equal(checkCertificate.mock.callCount(), 256);
});

test('a lane is dialled again while an unresponsive root proxy still holds the first attempt', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer);
  lanes.tunnelOpened('p1', 't1', NO_NODES);
  balancer.next.push('silent', 'p1');
  lanes.wanted('p1');
  await arrives(balancer, 'p1');
  assert.equal(balancer.connections, 2);
});

test('retries while the load balancer briefly has no backend', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer);
  for (const proxy of ['p1', 'p2']) lanes.tunnelOpened(proxy, 't1', NO_NODES);
  balancer.next.push(...Array.from({ length: 6 }, () => 'none'));
  lanes.wanted('p1');
  await arrives(balancer, 'p1');
});

test('a root proxy whose certificate is refused gets no lane', async (t) => {
  const balancer = await startBalancer(t);
  const lanes = await lanesTo(balancer, { refusal: () => 'revoked' });
  lanes.tunnelOpened('p1', 't1', NO_NODES);
  lanes.wanted('p1');
  await promptly((await arrives(balancer, 'p1')).closed, 'its end');
});
