/** These tests overwrite the pool's free buffers while data is in flight, so a buffer released too early corrupts it. */
// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { HEADROOM_BYTES, PooledBuffer, bufferPoolStats } from './buffer-pool.ts';
import { Connection } from './connection.ts';
import type { Endpoint } from './endpoint.ts';
import { Lane } from './lane.ts';
import { ResumableEndpoint } from './resumable/resumable-endpoint.ts';
import { CiphertextRelay } from './sealed/relay.ts';
import { SocketEndpoint } from './socket-endpoint.ts';
import { createTcpPair, createTlsPair } from './testing/socket-pairs.ts';

const MIB = 1_048_576;
const DATA = randomBytes(24 * MIB);
const nothing = (): void => undefined;
const LISTENER = {
  read: nothing,
  ended: nothing,
  drained: nothing,
  flushed: nothing,
  confirmed: nothing,
  lost: nothing,
};

function overwriteFreeBuffers(): void {
  const taken: PooledBuffer[] = [];
  for (let size = 256; size <= 524_288; size *= 2) {
    for (const { allocations } = bufferPoolStats; allocations === bufferPoolStats.allocations;) {
      const buffer = new PooledBuffer(size - HEADROOM_BYTES);
      new Uint8Array(buffer.contents().buffer).fill(0xee);
      if (allocations === bufferPoolStats.allocations) taken.push(buffer);
    }
  }
  for (const buffer of taken) buffer.release();
}

function writePooled(endpoint: Endpoint, bytes: Buffer): boolean {
  const buffer = new PooledBuffer(bytes.length);
  buffer.append(bytes);
  return endpoint.write([buffer.contents()], bytes.length, buffer);
}

/** Writes DATA until the kernel's buffers are full and writes queue up in this process. Returns what was written. */
async function writeUntilBlocked(endpoint: Endpoint, socket: Socket): Promise<Buffer> {
  let at = 0;
  while (socket.writableLength < MIB) {
    writePooled(endpoint, DATA.subarray(at, (at += 200_000)));
    await nextTick();
    await nextTick();
  }
  return DATA.subarray(0, at);
}

/** Collects the payload that arrives on a lane until `length` bytes have arrived. */
function receive(lane: Lane, length: number): Promise<Buffer> {
  const received = Buffer.alloc(length);
  let at = 0;
  return new Promise((resolve, reject) => {
    const read = (piece: Buffer): void => {
      at += piece.copy(received, at);
      if (at === length) resolve(received);
    };
    lane.start({ ...LISTENER, read, lost: (_reason, detail) => reject(new Error(detail)) });
  });
}

/** Reads to the end of the stream, and keeps every chunk by reference. */
async function readAll(stream: Duplex, afterChunk: (total: number) => unknown = nothing): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let total = 0;
  for await (const chunk of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    await afterChunk((total += chunk.length));
  }
  return Buffer.concat(chunks);
}

test('a buffer is not reused while its write waits for a slow reader', async (t) => {
  const [socket, reader] = await createTcpPair(t);
  const endpoint = new SocketEndpoint(socket);
  const sent = await writeUntilBlocked(endpoint, socket);
  overwriteFreeBuffers();
  endpoint.end();
  assert.ok((await readAll(reader)).equals(sent));
});

for (const [name, createPair] of Object.entries({ TCP: createTcpPair, TLS: createTlsPair })) {
  test(`a buffer that leaves the resume buffer is not reused while its write to a ${name} lane waits`, async (t) => {
    const [socket, reader] = await createPair(t);
    const endpoint = new ResumableEndpoint(new Lane(socket));
    const sent = await writeUntilBlocked(endpoint, socket);
    endpoint.close();
    overwriteFreeBuffers();
    assert.ok((await receive(new Lane(reader), sent.length)).equals(sent));
  });
}

test('a written buffer is not reused until it is acknowledged, nor while it is retransmitted', async (t) => {
  const [first, second] = [await createTlsPair(t), await createTlsPair(t)];
  const endpoint = new ResumableEndpoint(new Lane(first[0]), { detached: nothing, active: nothing });
  endpoint.start(LISTENER);
  const arrived = receive(new Lane(first[1]), 4_000_000);
  for (let at = 0; at < 4_000_000; at += 200_000) writePooled(endpoint, DATA.subarray(at, at + 200_000));
  await arrived;
  endpoint.confirmed(300_000, false);
  overwriteFreeBuffers();
  endpoint.detach();
  writePooled(endpoint, DATA.subarray(4_000_000, 4_200_000));
  endpoint.attach(new Lane(second[0]), 500_000);
  writePooled(endpoint, DATA.subarray(4_200_000, 4_400_000));
  // A paused endpoint discards its oldest data, although most of it is still waiting to be retransmitted.
  endpoint.pause();
  for (let at = 4_400_000; at < 10_000_000; at += 200_000) writePooled(endpoint, DATA.subarray(at, at + 200_000));
  endpoint.confirmed(10_000_000, false);
  overwriteFreeBuffers();
  assert.ok((await receive(new Lane(second[1]), 9_500_000)).equals(DATA.subarray(500_000, 10_000_000)));
});

test('a buffer is not reused after it was written to an in-process stream, whose reader may keep it', async (t) => {
  const [sender, socket] = await createTcpPair(t);
  const [near, far] = duplexPair();
  const connection = new Connection(new SocketEndpoint(socket), new SocketEndpoint(near));
  sender.end(DATA.subarray(0, 2 * MIB)).resume();
  far.end();
  assert.ok((await readAll(far, overwriteFreeBuffers)).equals(DATA.subarray(0, 2 * MIB)));
  assert.equal((await connection.closed).kind, 'clean');
});

test('a message and the payload that waits behind it survive reads on other sockets', async (t) => {
  const [[near, far], other] = [await createTlsPair(t), await createTcpPair(t)];
  const [sender, receiver] = [new Lane(near), new Lane(far)];
  const certificates = [DATA.subarray(0, 30_000)];
  const open = { hops: 0, user: '', timeoutMs: 0, traceparent: '' };
  const userRequest = { who: { $case: 'certificate', value: { certificates } } } as const;
  near.cork();
  sender.send({ $case: 'open', value: { ...open, userRequest } });
  writePooled(sender, DATA.subarray(0, 100_000));
  near.uncork();
  const message = await receiver.next(5_000);
  const overwritten = receive(new Lane(other[1]), 500_000);
  writePooled(new Lane(other[0]), Buffer.alloc(500_000, 0xee));
  await overwritten;
  const who = message?.$case === 'open' ? message.value.userRequest?.who : undefined;
  assert.ok(who?.$case === 'certificate' && certificates[0]?.equals(who.value.certificates[0] ?? Buffer.alloc(0)));
  assert.ok((await receive(receiver, 100_000)).equals(DATA.subarray(0, 100_000)));
});

/** Returns the lanes at both ends of a TLS session that passes through a ciphertext relay, and its first socket. */
async function openSealedLanes(t: TestContext): Promise<{ lanes: readonly [Lane, Lane]; wire: Socket }> {
  const [[client, fromClient], [toAgent, agent]] = [await createTcpPair(t), await createTcpPair(t)];
  const throttle = (go: () => void) => ({ passed: () => (setImmediate(go), false), close: nothing });
  new CiphertextRelay(fromClient, toAgent, { owner: 'alice', throttle, onOverloaded: nothing });
  const [near, far] = await createTlsPair(t, [client, agent]);
  return { lanes: [new Lane(near), new Lane(far)], wire: near };
}

/** Connects a user's socket to a node's socket over a sealed lane. `resume` moves the connection to a new lane. */
async function openSealedConnection(t: TestContext) {
  const [[user, atClient], [atAgent, node]] = [await createTcpPair(t), await createTcpPair(t)];
  let { lanes, wire } = await openSealedLanes(t);
  const [client, agent] = [
    new ResumableEndpoint(lanes[0], { detached: nothing, active: nothing }),
    new ResumableEndpoint(lanes[1], { detached: nothing, active: nothing }),
  ];
  const connections = [
    new Connection(new SocketEndpoint(atClient), client),
    new Connection(agent, new SocketEndpoint(atAgent)),
  ];
  const resume = async (): Promise<void> => {
    const old = { lanes, wire };
    ({ lanes, wire } = await openSealedLanes(t));
    old.wire.destroy();
    const request = client.detach();
    const receivedBytes = agent.takeOver(request.attempt) ?? -1;
    overwriteFreeBuffers();
    agent.attach(lanes[1], request.receivedBytes);
    client.attach(lanes[0], receivedBytes);
  };
  return { user, node, resume, closed: Promise.all(connections.map(({ closed }) => closed)) };
}

test('concurrent transfers with slow readers and lane failures each deliver their own bytes', async (t) => {
  const transfer = async (index: number): Promise<void> => {
    const { user, node, resume, closed } = await openSealedConnection(t);
    const [from, to] = index % 2 === 0 ? [user, node] : [node, user];
    const sent = DATA.subarray(index * 1_001, 10 * MIB);
    from.end(sent).resume();
    let resumeAt = MIB;
    const received = await readAll(to, async (total) => {
      await nextTick();
      if (total < resumeAt) return;
      resumeAt += 3 * MIB;
      await resume();
    });
    to.end();
    assert.ok(received.equals(sent), `transfer ${index}`);
    assert.deepEqual(
      (await closed).map(({ kind }) => kind),
      ['clean', 'clean'],
    );
  };
  await Promise.all([0, 1, 2, 3].map(transfer));
});

test('a bulk transfer over a sealed lane reuses its buffers', async (t) => {
  const { user, node, closed } = await openSealedConnection(t);
  const before = bufferPoolStats.allocations;
  for (let round = 0; round < 8; round += 1) user.write(DATA);
  user.end().resume();
  await once(node.resume(), 'end');
  node.end();
  await closed;
  // Without reuse, the three hops would allocate at least 1,152 buffers.
  const allocations = bufferPoolStats.allocations - before;
  assert.ok(allocations < 300, `${allocations} allocations`);
});
