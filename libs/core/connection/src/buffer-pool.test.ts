// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { maxPooledBytes, PooledBuffer, bufferPoolStats } from './buffer-pool.ts';

// The pool's trim timer outlives a single test.
mock.timers.enable({ apis: ['setTimeout'] });

function filled(text: string, capacity = text.length): PooledBuffer {
  const buffer = new PooledBuffer(capacity);
  buffer.append(Buffer.from(text));
  return buffer;
}

test('memory is reused only after the last reference is released', () => {
  const first = filled('first').retain();
  const view = first.contents();
  first.release();
  assert.notEqual(filled('other').contents().buffer, view.buffer);
  assert.equal(view.toString(), 'first');
  first.release();
  assert.equal(filled('third').contents().buffer, view.buffer);
});

test('a released buffer cannot be used or released again', () => {
  const buffer = filled('text');
  buffer.release();
  for (const method of ['contents', 'retain', 'release'] as const)
    assert.throws(() => buffer[method](), /used after its release/);
});

test('growing and shrinking keep the contents, and waste at most half of a buffer', () => {
  const growing = filled('a');
  growing.append(Buffer.alloc(70_000, 'b'));
  assert.equal(growing.withHeader(0x41_42_43_44).toString(), `ABCDa${'b'.repeat(70_000)}`);
  const shrinking = filled('c'.repeat(1_000), maxPooledBytes());
  shrinking.shrink();
  assert.equal(shrinking.contents().toString(), 'c'.repeat(1_000));
  assert.equal(shrinking.contents().buffer.byteLength, 1_024);
});

test('the pool keeps at most 16 MiB after a burst, and frees all buffers that stay unused', () => {
  const burst = Array.from({ length: 100 }, () => filled('burst', maxPooledBytes()));
  const memory = burst.map((buffer) => buffer.contents().buffer);
  const held = filled('held', maxPooledBytes());
  for (const buffer of burst) buffer.release();
  assert.ok(bufferPoolStats.freeBytes > 15 * 1_048_576 && bufferPoolStats.freeBytes <= 16 * 1_048_576);
  for (let round = 0; round < 3; round += 1) {
    new PooledBuffer(maxPooledBytes()).release();
    mock.timers.tick(5_000);
  }
  assert.equal(bufferPoolStats.freeBytes, 524_288);
  mock.timers.tick(5_000);
  assert.equal(bufferPoolStats.freeBytes, 0);
  assert.deepEqual(new Set(memory.map(({ byteLength }) => byteLength)), new Set([0]));
  assert.equal(held.contents().toString(), 'held');
});
