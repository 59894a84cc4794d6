import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { carry } from '@xylem/wire';
import { Connection } from './connection.ts';
import { IdleLanePool } from './idle-lanes.ts';
import { Lane } from './lane.ts';
import type { LaneMessage } from './lane.ts';
import type { EndpointListener } from './endpoint.ts';
import { ResumableEndpoint } from './resumable/resumable-endpoint.ts';

const OPEN: LaneMessage = { $case: 'outcome', value: { code: 1, detail: '', via: [] } };
/** An `end` message for an empty payload. */
const END = Buffer.from([1, 0, 0, 2, 0x12, 0]);

function listener(changes: Partial<EndpointListener>): EndpointListener {
  const nothing = (): void => undefined;
  const nowhere = {
    read: nothing,
    ended: nothing,
    drained: nothing,
    flushed: nothing,
    confirmed: nothing,
    lost: nothing,
  };
  return { ...nowhere, ...changes };
}

test('a lane is reused only after both ends have acknowledged all data', async () => {
  const [opened, accepted] = duplexPair();
  const [atNode, towardsNode] = duplexPair();
  const [user, station, node] = [new Lane(opened), new Lane(accepted), new Lane(atNode)];
  let isFree = false;
  void station.done().then(() => (isFree = station.isOpen));
  const connection = new Connection(station, new Lane(towardsNode));
  const both = [Promise.withResolvers<void>(), Promise.withResolvers<void>()] as const;
  user.start(listener({ ended: both[0].resolve }));
  node.start(listener({ ended: both[1].resolve }));
  user.write([Buffer.from('last words')], 10);
  user.end();
  node.end();
  await Promise.all(both.map(({ promise }) => promise));
  user.confirm(0, true);
  await setImmediate();
  assert.ok(!isFree, 'the node may still have to get them over another lane');
  node.confirm(10, true);
  assert.equal((await connection.closed).kind, 'clean');
  assert.ok(isFree);
  user.send(OPEN);
  assert.equal((await station.next(1_000))?.$case, 'outcome');
  connection.abort('denied', 'the user was revoked');
  assert.ok(station.isOpen);
});

test('a lane that is idle after a refused dial receives heartbeats and detects their absence', async () => {
  const [near, far] = duplexPair();
  const [user, proxy] = [new Lane(near), new Lane(far)];
  proxy.send(OPEN);
  await user.next(1_000);
  const idle = new IdleLanePool();
  idle.put(user);
  proxy.send({ $case: 'alive', value: {} });
  await setImmediate();
  assert.deepEqual([user.countSilence(), user.countSilence(), user.countSilence()], [0, 1, 2]);
  idle.close();
});

test('a lane stops reading from a peer until the peer reads its responses', async () => {
  const [asking, answering] = duplexPair();
  const server = new Lane(answering);
  let answered = 0;
  const answer = async (): Promise<void> => {
    while ((await server.next(5_000)) !== undefined) {
      server.send(OPEN);
      answered += 1;
    }
  };
  const served = answer();
  const questions = 50_000;
  asking.write(Buffer.concat(Array.from({ length: questions }, () => END)));
  await setImmediate();
  assert.ok(answered > 0 && answered < questions / 5, `${answered} answers wait`);
  asking.resume();
  while (answered < questions) await setImmediate();
  server.close();
  await served;
});

test('a flood of acknowledgements to a blocked lane uses no memory, and the last one is delivered', async () => {
  const [user, accepted] = duplexPair();
  const [atNode, towardsNode] = duplexPair();
  new Connection(new Lane(accepted), new Lane(towardsNode));
  const frames = Array.from({ length: 100_000 }, (_, at) =>
    frameOf({ $case: 'confirmed', value: { bytes: BigInt(at), end: false } }),
  );
  user.write(Buffer.concat(frames));
  await setImmediate();
  const waiting = towardsNode.writableLength;
  assert.ok(waiting < 100_000, `${waiting} bytes wait`);
  const { promise, resolve } = Promise.withResolvers<void>();
  new Lane(atNode).start(listener({ confirmed: (bytes) => bytes === frames.length - 1 && resolve() }));
  await promise;
});

function frameOf(message: LaneMessage): Buffer {
  const body = carry.Frame.encode({ kind: message }).finish();
  return Buffer.concat([Buffer.from([1, 0, 0, body.length]), body]);
}

test('a response that arrived in time is read even if the event loop stalls past the deadline', async (context) => {
  const server = createServer().listen(0, '127.0.0.1');
  const accepted = once(server, 'connection');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  await once(socket, 'connect');
  const [far] = (await accepted) as [Socket];
  context.after(() => {
    socket.destroy();
    far.destroy();
    server.close();
  });
  const [asking, answering] = [new Lane(socket), new Lane(far)];
  const answer = asking.next(20);
  answering.send(OPEN);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  assert.equal((await answer)?.$case, 'outcome');
});

test('a relay passes `retire` on once, only towards the user, and only before the end', async () => {
  for (const [from, hasEnded, expected] of [
    ['node', false, 1],
    ['node', true, 0],
    ['user', false, 0],
  ] as const) {
    const [[atUser, accepted], [atNode, towardsNode]] = [duplexPair(), duplexPair()];
    const ends = { user: new Lane(atUser), node: new Lane(atNode) };
    const connection = new Connection(new Lane(accepted), new Lane(towardsNode));
    let received = 0;
    for (const lane of Object.values(ends)) lane.start(listener({ retired: () => (received += 1) }));
    if (hasEnded) ends[from].end();
    for (let sent = 0; sent < 3; sent += 1) ends[from].send({ $case: 'retire', value: {} });
    await setImmediate();
    assert.deepEqual([received, connection.isRetired, ends[from].isOpen], [expected, expected === 1, true]);
    connection.abort('cancelled', '');
  }
});

test('a resumed connection repeats `retire` on its new lane', async () => {
  const agent = new ResumableEndpoint(undefined);
  agent.start(listener({}));
  agent.retire();
  const [near, far] = duplexPair();
  let received = 0;
  new Lane(far).start(listener({ retired: () => (received += 1) }));
  agent.attach(new Lane(near), 0);
  await setImmediate();
  assert.equal(received, 1);
  agent.abort('cancelled', '');
});

test('a round trip is not measured by the answer to an earlier ping', async () => {
  const [near, far] = duplexPair();
  const [lane, peer] = [new Lane(near), new Lane(far)];
  let pongs = 0;
  lane.onHeartbeat = () => (pongs += 1);
  lane.ping();
  assert.equal(typeof (await lane.measureRoundTrip(WAIT_MS)), 'number');
  assert.equal(pongs, 3);
  peer.pause();
  assert.equal(await lane.measureRoundTrip(1), undefined);
  const measuring = lane.measureRoundTrip(WAIT_MS);
  lane.close();
  assert.equal(await measuring, undefined);
  peer.close();
});
