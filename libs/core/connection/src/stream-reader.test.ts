// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { maxPooledBytes } from './buffer-pool.ts';
import { memoryBudgetBytes, chargeMemory } from './memory-budget.ts';
import { readStream } from './stream-reader.ts';
import { createTcpPair, createTlsPair } from './testing/socket-pairs.ts';

const DATA = randomBytes(8 * 1_048_576);

async function waitTicks(count: number): Promise<void> {
  for (let tick = 0; tick < count; tick += 1) await nextTick();
}

test('this version of Node lets TCP and TLS sockets read into one shared buffer', async (t) => {
  const buffers = new Set<ArrayBufferLike>();
  for (const socket of [await createTcpPair(t), await createTlsPair(t)].flat()) {
    readStream(socket, (bytes) => buffers.add(bytes.buffer));
    socket.end(DATA.subarray(0, 100_000));
  }
  await waitTicks(20);
  assert.equal(buffers.size, 1);
});

test('a socket that opens beside many others reads at most 32 KiB at a time', async (t) => {
  const [sender, socket] = await createTcpPair(t);
  const chunks: Buffer[] = [];
  chargeMemory(memoryBudgetBytes() / 2);
  readStream(socket, (bytes) => chunks.push(Buffer.from(bytes)));
  chargeMemory(-memoryBudgetBytes() / 2);
  sender.end(DATA);
  await once(socket, 'end');
  assert.ok(Buffer.concat(chunks).equals(DATA));
  assert.equal(Math.max(...chunks.map(({ length }) => length)), 32_764);
});

for (const [name, createPair] of Object.entries({ TCP: createTcpPair, TLS: createTlsPair })) {
  test(`a ${name} socket that is paused before its first read delivers nothing until it is resumed`, async (t) => {
    const [sender, socket] = await createPair(t);
    let received = '';
    const reader = readStream(socket, (bytes) => (received += bytes.toString()));
    reader.pause();
    sender.end('hello');
    await waitTicks(20);
    assert.equal(received, '');
    await once(socket.resume(), 'end');
    assert.equal(received, 'hello');
  });

  test(`an earlier 'data' listener on a ${name} socket sees each chunk first`, async (t) => {
    const [sender, socket] = await createPair(t);
    const seen: string[] = [];
    socket.on('data', (bytes: Buffer) => seen.push(`listener: ${bytes.toString()}`));
    readStream(socket, (bytes) => seen.push(`reader: ${bytes.toString()}`));
    await waitTicks(2);
    sender.end('hello');
    await once(socket, 'end');
    assert.deepEqual(seen, ['listener: hello', 'reader: hello']);
  });

  test(`bytes from a ${name} socket stay in order across both kinds of pause`, async (t) => {
    const [sender, socket] = await createPair(t);
    const chunks: Buffer[] = [];
    const reader = readStream(socket, (bytes) => {
      const count = chunks.push(Buffer.from(bytes));
      if (count % 3 === 0) return;
      (count % 3 === 1 ? reader : socket).pause();
      void waitTicks(count % 4).then(() => socket.resume());
    });
    sender.end(DATA);
    await once(socket, 'end');
    assert.ok(Buffer.concat(chunks).equals(DATA));
  });

  test(`the next owner of a detached ${name} socket gets its own buffers and the usual back-pressure`, async (t) => {
    const [sender, socket] = await createPair(t);
    const reader = readStream(socket, () => assert.fail('the reader is detached'));
    reader.pause();
    reader.detach();
    sender.end(DATA);
    const chunks: Buffer[] = [];
    for (let tick = 0; tick < 100; tick += 1) {
      await nextTick();
      chunks.push((socket.read(1) as Buffer | null) ?? Buffer.alloc(0));
    }
    assert.ok(socket.readableLength < 2 * maxPooledBytes(), `${socket.readableLength} bytes are buffered`);
    await once(socket.on('data', (chunk: Buffer) => chunks.push(chunk)).resume(), 'end');
    assert.ok(Buffer.concat(chunks).equals(DATA));
  });
}

test('TLS inside TLS delivers every byte in order', async (t) => {
  const [sender, socket] = await createTlsPair(t, await createTlsPair(t));
  const chunks: Buffer[] = [];
  readStream(socket, (bytes) => chunks.push(Buffer.from(bytes)));
  sender.end(DATA);
  await once(socket, 'end');
  assert.ok(Buffer.concat(chunks).equals(DATA));
});
