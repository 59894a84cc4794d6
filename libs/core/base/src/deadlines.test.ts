import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { Deadlines } from './deadlines.ts';
import { Heap } from './heap.ts';
import { Queue } from './queue.ts';

test('matches a sorted list of deadlines for any sequence of operations', async () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f');
  const operation = fc.oneof(
    fc.record({ kind: fc.constant('set' as const), key, at: fc.option(fc.nat(50), { nil: undefined }) }),
    fc.record({ kind: fc.constant('take' as const), now: fc.nat(50) }),
  );
  await fc.assert(
    fc.property(fc.array(operation, { maxLength: 300 }), (operations) => {
      const deadlines = new Deadlines<string>();
      const model = new Map<string, number>();
      const first = () => [...model].sort(([a, x], [b, y]) => x - y || (a < b ? -1 : 1))[0];
      for (const step of operations) {
        if (step.kind === 'set') {
          deadlines.set(step.key, step.at);
          if (step.at === undefined) model.delete(step.key);
          else model.set(step.key, step.at);
        } else {
          const expected = first();
          const due = expected !== undefined && expected[1] <= step.now ? expected[0] : undefined;
          assert.equal(deadlines.takeDue(step.now), due);
          if (due !== undefined) model.delete(due);
        }
        assert.equal(deadlines.next(), first()?.[1]);
        assert.equal(deadlines.size, model.size);
      }
    }),
  );
});

test('stays small while deadlines are moved thousands of times', (t) => {
  const push = t.mock.method(Heap.prototype, 'push');
  const deadlines = new Deadlines<string>();
  for (let at = 0; at < 5_000; at += 1) deadlines.set(`k${at % 10}`, at);
  assert.equal(deadlines.size, 10);
  assert.ok(push.mock.calls.every((call) => call.this.size < 100));
  assert.ok(push.mock.callCount() < 10_000, 'the heap is rebuilt too often');
});

test('a queue returns items in insertion order', () => {
  const queue = new Queue<number>();
  for (let round = 0; round < 3; round += 1) {
    for (let item = 0; item < 100; item += 1) queue.push(item);
    for (let item = 0; item < 100; item += 1) assert.equal(queue.shift(), item);
    assert.equal(queue.shift(), undefined);
  }
});
