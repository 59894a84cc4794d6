import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { after, before, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect as tlsConnect } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { LANE_PROTOCOL } from '@xylem/connection';
import { eventually } from '@xylem/testkit/eventually';
import { DOMAIN } from '../testing/credentials.ts';
import { claimedBy, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';
import { HandshakeLimiter } from './handshake-limiter.ts';

const HIGH_LIMITS = { dialsPerSecond: 10_000, dialBurst: 10_000, connections: 10_000 };
const BUSY = 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR';

let world: World;

before(async () => {
  world = await World.create((_connection, backends) => backends.at(-1));
});
after(() => world.close());

function startLimitedProxy(id: string, handshakesPerSecond: number): Promise<WorldProxy> {
  return world.proxy(id, { limits: { perUser: HIGH_LIMITS, perLeaf: HIGH_LIMITS, handshakesPerSecond } });
}

/** Opens `count` concurrent connections to root proxy `name` on `port`, and collects their errors. */
async function connectMany(
  port: number,
  name: string,
  count: number,
  protocol = 'h2',
): Promise<{ failures: string[]; clients: TLSSocket[] }> {
  const agent = await world.credentials.material({ kind: 'agent', leaf: 'berlin', agent: 'a1' });
  const failures: string[] = [];
  const clients = Array.from({ length: count }, () => {
    const socket = tlsConnect({
      port,
      host: '127.0.0.1',
      ...agent,
      servername: `${name}.${DOMAIN}`,
      ALPNProtocols: [protocol],
    });
    socket.on('error', (error: NodeJS.ErrnoException) => failures.push(error.code ?? error.message)).resume();
    return socket;
  });
  return { failures, clients };
}

function countBusyLogLines(proxy: WorldProxy): number {
  return proxy.log.filter((line) => line.event === 'handshake.failed' && line['cause'] === 'busy').length;
}

test('A33: a ClientHello flood from one address does not delay other addresses', async () => {
  const limiter = new HandshakeLimiter(10);
  const streams = Array.from({ length: 200 }, () => new PassThrough());
  const flood = streams.map((stream) => limiter.turn(stream, '192.0.2.1:1'));
  let admitted = 0;
  for (const turn of flood) void turn.then((result) => (admitted += result === 'go' ? 1 : 0));
  assert.equal(await limiter.turn(new PassThrough(), '198.51.100.7:1'), 'go');
  // Only the burst of two, and the one at the front of the flood's queue, go first.
  assert.ok(admitted <= 3, `it waited behind ${admitted} handshakes of the flood`);
  for (const stream of streams) stream.destroy();
  const turns = await Promise.all(flood);
  assert.ok(turns.filter((turn) => turn === 'busy').length > 100);
});

test('admits a burst faster while the event loop has spare capacity', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  const admitted = { idle: 0, busy: 0 };
  for (const [name, load] of [
    ['idle', 0.8],
    ['busy', 0.95],
  ] as const) {
    const limiter = new HandshakeLimiter(10, () => load);
    for (let count = 0; count < 20; count += 1)
      void limiter.turn(new PassThrough(), '192.0.2.1:1').then((turn) => (admitted[name] += turn === 'go' ? 1 : 0));
  }
  while (nowMs < 560) {
    nowMs += 1;
    t.mock.timers.tick(1);
    await nextTurn();
  }
  // The limiter allows a burst of two handshakes, then eight per second.
  assert.ok(admitted.busy > 2 && admitted.busy <= 6, `${admitted.busy} handshakes without spare capacity`);
  assert.equal(admitted.idle, 20);
});

test('queues a burst that exceeds the guaranteed rate while the event loop has spare capacity', async () => {
  // The guaranteed rate serves only 42 of these within the queue timeout.
  const limiter = new HandshakeLimiter(10, () => 0);
  const turns = await Promise.all(Array.from({ length: 100 }, () => limiter.turn(new PassThrough(), '192.0.2.1:1')));
  assert.deepEqual(new Set(turns), new Set(['go']));
});

test('bounds the longer queue, and still makes room in it for another network', async () => {
  const limiter = new HandshakeLimiter(10, () => 1);
  const streams = Array.from({ length: 1_302 }, () => new PassThrough());
  const flood = streams.map((stream) => limiter.turn(stream, '192.0.2.1:1'));
  assert.equal(await limiter.turn(new PassThrough(), '198.51.100.7:1'), 'go');
  for (const stream of streams) stream.destroy();
  const rejected = (await Promise.all(flood)).filter((turn) => turn === 'busy').length;
  assert.ok(rejected > 90 && rejected < 1_250, `${rejected} were rejected`);
});

test('rejects clients as busy before the handshake when the queue is full', async () => {
  const proxy = await startLimitedProxy('busy', 2);
  const { failures, clients } = await connectMany(proxy.ports.public, 'busy', 30);
  // At one handshake per second and a five-second timeout, five or six clients are queued and the rest are rejected.
  await eventually('the remaining clients are rejected', () => failures.length >= 24);
  assert.deepEqual(new Set(failures), new Set([BUSY]));
  await eventually('every rejection is logged', () => countBusyLogLines(proxy) === failures.length);
  assert.ok(failures.length < 30, 'no client was queued');
  for (const client of clients) client.destroy();
  await proxy.kill();
});

test('a relaying root proxy passes on the busy alert of its target', async () => {
  const target = await startLimitedProxy('target', 2);
  const relaying = await world.proxy('relaying');
  await eventually('relaying knows target', () => relaying.status().peers.includes('target'));
  const { failures, clients } = await connectMany(relaying.ports.public, 'target', 30);
  await eventually('the queue of the target is full', () => failures.length >= 20);
  assert.deepEqual(new Set(failures), new Set([BUSY]));
  assert.equal(countBusyLogLines(relaying), 0);
  for (const client of clients) client.destroy();
  await target.kill();
  await relaying.kill();
});

test('A33: replayed ClientHellos for another root proxy are relayed at a limited rate', async () => {
  const target = await world.proxy('target');
  const relaying = await startLimitedProxy('relaying', 2);
  await eventually('relaying knows target', () => relaying.status().peers.includes('target'));
  const { failures, clients } = await connectMany(relaying.ports.public, 'target', 100);
  await eventually('the queue is full', () => failures.length >= 50);
  assert.ok(relaying.status().relays < 10, `${relaying.status().relays} were relayed concurrently`);
  for (const client of clients) client.destroy();
  await target.kill();
  await relaying.kill();
});

test('lanes for another root proxy are not relayed at the rate of agent tunnels', async () => {
  const target = await world.proxy('target');
  const relaying = await startLimitedProxy('relaying', 2);
  await eventually('relaying knows target', () => relaying.status().peers.includes('target'));
  // The queue for gRPC connections would hold only six of these.
  const { failures, clients } = await connectMany(relaying.ports.public, 'target', 10, LANE_PROTOCOL);
  await Promise.all(clients.map((client) => once(client, 'secureConnect')));
  assert.deepEqual(failures, []);
  for (const client of clients) client.destroy();
  await target.kill();
  await relaying.kill();
});

test('agents that disconnect together all reconnect at the allowed rate and do not report busy as a problem', async () => {
  // The queue holds 21 handshakes, so some agents are rejected unless their arrival takes five seconds.
  const proxy = await startLimitedProxy('p1', 5);
  const count = 42;
  const names = Array.from({ length: count }, (_, index) => `agent-${index}`);
  const agents = await Promise.all(names.map((name) => world.agent(`leaf-${name}`, name)));
  const all = (): boolean => names.every((name) => claimedBy(proxy, name));
  await eventually('every agent has its claim', all, { timeoutMs: 60_000 });
  const opened = (): number => proxy.log.filter((line) => line.event === 'tunnel.attached').length;
  const already = opened();
  const disconnectedAt = performance.now();
  world.balancer.closeAllFor();
  await eventually('the disconnect is detected', () => !all(), { intervalMs: 10 });
  await eventually('every agent has reconnected', () => opened() >= already + count && all(), {
    timeoutMs: 60_000,
    intervalMs: 10,
  });
  const tookMs = performance.now() - disconnectedAt;
  // The limiter allows one handshake at once, then four per second.
  assert.ok(tookMs >= 9_000, `${count} handshakes took ${tookMs.toFixed(0)} ms: more than 5 a second`);
  assert.ok(countBusyLogLines(proxy) > 0, 'too few agents to trigger load shedding');
  const dials = agents.map((agent) => agent.status().dialsTotal);
  assert.ok(Math.max(...dials) < 20, `an agent dialled ${Math.max(...dials)} times`);
  const problems = agents.flatMap((agent) => agent.status().problem ?? []);
  assert.deepEqual(problems, []);
  await Promise.all(agents.map((agent) => agent.stop()));
});
