import assert from 'node:assert/strict';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { afterEach, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { TLSSocket } from 'node:tls';
import { bindServer } from '@xylem/net';
import type { Lane } from '@xylem/connection';
import { GrpcChannel, handleUnary } from '@xylem/grpc';
import { LaneServer } from '@xylem/testkit/lane-server';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import { carry, MAX_ANSWER_BYTES } from '@xylem/wire';
import { access } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { Credentials, DOMAIN } from '../testing/credentials.ts';
import { PeerPool } from './peers.ts';

const LANE_MS = 2_000;

let credentials: Credentials;
let server: LaneServer;
let port: number;
let peers: PeerPool;
/** Whether the peer leaves messages on lanes unanswered. */
let isSilent: boolean;
const told: string[] = [];

beforeEach(async () => {
  credentials = await Credentials.create();
  await startServer(0);
  told.length = 0;
  isSilent = false;
  peers = new PeerPool({
    self: 'p1',
    domain: DOMAIN,
    tls: await credentials.source({ kind: 'proxy', proxy: 'p1' }),
    revoked: { isRevoked: () => false },
    recorder: {
      peerConnected: (proxy) => void told.push(`connected ${proxy}`),
      peerLost: (proxy) => void told.push(`lost ${proxy}`),
    },
  });
});
afterEach(async () => {
  peers.close();
  await server.close();
});

/** Starts a peer that echoes every message and returns a large status. */
async function startServer(at: number): Promise<void> {
  const echo = async (lane: Lane): Promise<void> => {
    for (let message = await lane.next(LANE_MS); message !== undefined; message = await lane.next(LANE_MS))
      if (!isSilent) lane.send(message);
  };
  const describe = handleUnary(PeerService.describe, () =>
    Promise.resolve({ status: access.ProxyStatus.fromPartial({ answered: true, detail: 'x'.repeat(2 ** 20) }) }),
  );
  server = new LaneServer(
    {
      tls: await credentials.source({ kind: 'proxy', proxy: 'p2' }),
      services: [describe],
      maxMessageBytes: MAX_ANSWER_BYTES,
    },
    (lane) => void echo(lane),
  );
  port = await server.listen(at);
}

async function echoes(lane: Lane): Promise<boolean> {
  lane.send({ $case: 'end', value: { totalBytes: 7n } });
  return (await lane.next(LANE_MS))?.$case === 'end';
}

test('connects to every member except itself and opens lanes to them', async () => {
  peers.replace([
    { proxy: 'p1', address: '127.0.0.1:1' },
    { proxy: 'p2', address: `127.0.0.1:${port}` },
  ]);
  assert.deepEqual(peers.names(), ['p2']);
  const lane = await peers.get('p2')?.takeLane(LANE_MS);
  assert.ok(lane !== undefined && (await echoes(lane)));
  assert.deepEqual(told, ['connected p2']);
});

test('warns of a member that has been unreachable for ten seconds, until it is reached', async () => {
  const warningsAfter = (ms: number) => peers.listWarnings(performance.now() + ms).map(({ detail }) => detail);
  await server.close();
  const before = performance.now();
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  await eventually(() => told.includes('lost p2'));
  assert.deepEqual(peers.listWarnings(before + 9_999), []);
  assert.match(warningsAfter(10_000).join(), /^p1 cannot reach p2 \(.*refused.*firewall from p1 to 127\.0\.0\.1:\d+$/);
  await startServer(port);
  await eventually(() => told.includes('connected p2'));
  assert.deepEqual(warningsAfter(10_000), []);
});

test('open lanes survive when their peer leaves the membership, but no new ones are opened', async () => {
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  const lane = await peers.get('p2')?.takeLane(LANE_MS);
  assert.ok(lane !== undefined);
  peers.replace([]);
  assert.equal(peers.get('p2'), undefined);
  assert.ok(await echoes(lane));
  lane.close();
});

/** Makes p2 a member behind a TCP relay, and returns a function that stops all traffic on the open connections. */
async function addFreezablePeer(t: TestContext): Promise<() => void> {
  const sockets: Socket[] = [];
  const line = createServer((socket) => {
    const onward = connect(port, '127.0.0.1');
    sockets.push(socket, onward);
    for (const each of [socket, onward]) each.on('error', () => undefined);
    socket.pipe(onward).pipe(socket);
  });
  t.after(() => sockets.forEach((socket) => socket.destroy()));
  t.after(() => line.close());
  peers.replace([
    { proxy: 'p2', address: `127.0.0.1:${await bindServer(line, '127.0.0.1:0', 'line', () => undefined)}` },
  ]);
  return () => sockets.forEach((socket) => socket.unpipe().pause());
}

async function takeLane(): Promise<Lane> {
  return (await peers.takeLane('p2', LANE_MS)) ?? assert.fail('no lane was opened');
}

const OPEN = { $case: 'open', value: carry.Open.fromPartial({}) } as const;

test('the lanes of a frozen peer fail, even after it has left the membership', async (t) => {
  const freeze = await addFreezablePeer(t);
  const lane = await takeLane();
  freeze();
  peers.replace([]);
  assert.equal(await lane.closed, 'closed locally');
});

test('a dial gives up on a frozen peer, and its idle lanes are dropped, before open connections are', async (t) => {
  const freeze = await addFreezablePeer(t);
  const [busy, idle, dialling] = [await takeLane(), await takeLane(), await takeLane()];
  busy.send(OPEN);
  assert.equal((await busy.next(LANE_MS))?.$case, 'open');
  peers.releaseLane('p2', idle);
  freeze();
  dialling.send(OPEN);
  await dialling.closed;
  assert.deepEqual({ busy: busy.isOpen, idle: idle.isOpen, told }, { busy: true, idle: false, told: ['connected p2'] });
});

test('a dial to a slow node keeps waiting while the peer responds', async (t) => {
  const checks = t.mock.method(GrpcChannel.prototype, 'unary').mock;
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  const lane = await takeLane();
  isSilent = true;
  lane.send(OPEN);
  await eventually('three health checks', () => checks.callCount() >= 3);
  assert.deepEqual([lane.isOpen, lane.use], [true, 'requesting']);
});

test('a lane sends TCP keepalives before a firewall forgets it after 30 s', async (t) => {
  const setKeepAlive = t.mock.method(TLSSocket.prototype, 'setKeepAlive');
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  await peers.get('p2')?.takeLane(LANE_MS);
  assert.deepEqual(setKeepAlive.mock.calls.at(-1).arguments, [true, 20_000]);
});

test('a lane that is returned to the pool serves the next dial', async () => {
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  const lane = await peers.get('p2')?.takeLane(LANE_MS);
  assert.ok(lane !== undefined);
  assert.notEqual(await peers.get('p2')?.takeLane(LANE_MS), lane, 'a lane in use serves nothing else');
  peers.get('p2')?.releaseLane(lane);
  assert.equal(await peers.get('p2')?.takeLane(LANE_MS), lane);
});

test('accepts a Describe response of the maximum size', async () => {
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  const status = await peers.get('p2')?.describe(2_000);
  assert.equal(status?.detail.length, 2 ** 20);
});

test('does not dial a peer whose certificate names another root proxy', async () => {
  peers.replace([{ proxy: 'p3', address: `127.0.0.1:${port}` }]);
  assert.equal(await peers.get('p3')?.takeLane(1_000), undefined);
  assert.deepEqual(told, ['lost p3']);
});

test('fails fast while a peer is unreachable, and reconnects when it returns', async () => {
  peers.replace([{ proxy: 'p2', address: `127.0.0.1:${port}` }]);
  await eventually('connected', () => told.includes('connected p2'));
  await server.close();
  await eventually('lost', () => told.includes('lost p2'), PROMPTLY);
  // Waiting for this timeout would outlast the test.
  assert.equal(await peers.get('p2')?.takeLane(3_600_000), undefined);
  await startServer(port);
  await eventually('connected again', () => told.filter((line) => line === 'connected p2').length === 2);
});
