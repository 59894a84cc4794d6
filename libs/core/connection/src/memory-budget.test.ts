// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { maxPooledBytes } from './buffer-pool.ts';
import { Connection } from './connection.ts';
import { FairShares } from './fair-shares.ts';
import { Lane } from './lane.ts';
import {
  memoryBudgetBytes,
  MEMORY_COST,
  MemoryCharge,
  checkMemoryBudget,
  hasMemoryForTunnel,
  memoryBudgetUsed,
  setMemoryAside,
  setMemoryLimit,
  tunnelChargeBytes,
} from './memory-budget.ts';
import { ReplayBuffer } from './resumable/replay-buffer.ts';
import { ResumableEndpoint } from './resumable/resumable-endpoint.ts';
import { SocketEndpoint } from './socket-endpoint.ts';

const PAYLOAD = Buffer.alloc(600_000);
const usedBytes = (): number => Math.round(memoryBudgetUsed() * memoryBudgetBytes());

test('transfers slow down before dials are refused', () => {
  const [buffer, others] = [new ReplayBuffer(), new MemoryCharge()];
  buffer.send([PAYLOAD], PAYLOAD.length);
  assert.equal(buffer.exceedsWindow, false);
  others.set(Math.ceil(0.75 * memoryBudgetBytes()));
  assert.deepEqual([buffer.exceedsWindow, checkMemoryBudget()], [true, undefined]);
  others.set(memoryBudgetBytes() - PAYLOAD.length);
  assert.match(checkMemoryBudget() ?? '', /no memory/);
  buffer.close();
  assert.equal(checkMemoryBudget(), undefined);
  others.set(0);
});

test('once buffers use up the budget, a sender waits after one read and does not count as stalled', () => {
  const lane = new Lane(duplexPair()[0]);
  const [endpoint, bulk, others] = [new ResumableEndpoint(lane), new ReplayBuffer(), new MemoryCharge()];
  const write = (bytes: number): boolean => endpoint.write([PAYLOAD.subarray(0, bytes)], bytes);
  others.set(memoryBudgetBytes());
  assert.equal(write(65_536), true);
  for (let count = 0; count < 250; count += 1) bulk.send([PAYLOAD], PAYLOAD.length);
  assert.deepEqual([write(1), endpoint.stallGraceMs], [false, Infinity]);
  assert.deepEqual([write(500_000), endpoint.stallGraceMs], [false, 10_000]);
  assert.deepEqual([write(600_000), endpoint.stallGraceMs], [false, 0]);
  for (const each of [endpoint, lane, bulk]) each.close();
  others.set(0);
});

test('a connection counts its queues, keeps the memory that it needs to resume, and returns all of it', async () => {
  const [[stream], [socket, peer]] = [duplexPair(), duplexPair()];
  peer.on('error', () => undefined);
  const [lane, node] = [new Lane(stream), new SocketEndpoint(socket)];
  const connection = new Connection(new ResumableEndpoint(lane, { detached() {}, active() {} }), node);
  lane.write([PAYLOAD], PAYLOAD.length);
  node.write([PAYLOAD]);
  assert.ok(usedBytes() >= MEMORY_COST.connection + MEMORY_COST.lane + 3 * PAYLOAD.length);
  lane.close();
  assert.equal(usedBytes(), MEMORY_COST.connection + 2 * MEMORY_COST.lane + PAYLOAD.length);
  await Promise.all([connection.closed, once(socket.destroy(), 'close')]);
  assert.equal(usedBytes(), 0);
});

test('a visitor that transfers beyond all memory closes one of the largest crowd', async () => {
  const [shares, others, closed] = [new FairShares(), new MemoryCharge(), [] as number[]];
  for (const index of [0, 1]) shares.take({ name: 'crowd', isAnonymous: true }).allowEviction(() => closed.push(index));
  const [[user, visitor], [node, server]] = [duplexPair(), duplexPair()];
  const principal = { name: 'shop', isAnonymous: true };
  new Connection(new SocketEndpoint(user), new SocketEndpoint(node)).assignTo(principal, shares.take(principal));
  for (const used of [1.2, 2]) {
    others.set(used * memoryBudgetBytes());
    visitor.write(PAYLOAD.subarray(0, 8_192));
    await once(server, 'data');
  }
  assert.deepEqual(closed, [0]);
  others.set(0);
});

test('a configured limit selects small buffers, and memory that is set aside costs connections but no tunnels', () => {
  setMemoryLimit(256);
  setMemoryAside(128);
  assert.equal(maxPooledBytes(), 131_068);
  assert.equal(memoryBudgetBytes(), 64 * 2 ** 20);
  assert.deepEqual([806, 807].map(hasMemoryForTunnel), [true, false]);
  assert.ok(tunnelChargeBytes(807) < memoryBudgetBytes());
});
