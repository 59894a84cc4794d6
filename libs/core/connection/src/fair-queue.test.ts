import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { FairQueue } from './fair-queue.ts';
import type { ScheduledFlow } from './fair-queue.ts';

const KIB = 1_024;
const LIMITS = { quantum: 64 * KIB, perTick: 256 * KIB };

/** Simulates an event loop with sources that always have data and read whenever allowed. */
class Loop {
  readonly turns = new FairQueue(LIMITS);
  readonly read = new Map<string, number>();
  readonly #sources: (() => void)[] = [];

  greedy(name: string, group: string): void {
    const go = (): void => {
      do this.read.set(name, this.bytes(name) + 64 * KIB);
      while (this.turns.spend(flow, 64 * KIB));
    };
    const flow = this.turns.open(group, go);
    this.#sources.push(go);
  }

  turn(): void {
    for (const { resume: go } of this.turns.tick()) go();
  }

  bytes(name: string): number {
    return this.read.get(name) ?? 0;
  }

  all(): void {
    for (const go of this.#sources) go();
    this.read.clear();
  }
}

test('a tick reads at most its budget plus one read per flow', () => {
  const loop = new Loop();
  for (let index = 0; index < 10; index += 1) loop.greedy(`f${index}`, 'mallory');
  loop.all();
  for (let turn = 0; turn < 100; turn += 1) {
    loop.read.clear();
    loop.turn();
    const total = [...loop.read.values()].reduce((sum, bytes) => sum + bytes, 0);
    assert.ok(total <= 256 * KIB + 64 * KIB, `${total} bytes in a turn`);
    assert.ok(total >= 256 * KIB - 64 * KIB, 'and nothing of it is left unused');
  }
});

test('a single flow gets the whole budget of every tick', () => {
  const loop = new Loop();
  loop.greedy('alone', 'berlin');
  loop.all();
  for (let turn = 0; turn < 100; turn += 1) loop.turn();
  assert.ok(Math.abs(loop.bytes('alone') - 100 * 256 * KIB) <= 64 * KIB);
});

test('a leaf cluster with fifty connections gets no more than one with a single one', () => {
  const loop = new Loop();
  for (let index = 0; index < 50; index += 1) loop.greedy('crowd', 'mallory');
  loop.greedy('single', 'berlin');
  loop.all();
  for (let turn = 0; turn < 500; turn += 1) loop.turn();
  const share = loop.bytes('single') / (loop.bytes('single') + loop.bytes('crowd'));
  assert.ok(Math.abs(share - 0.5) < 0.01, `its share is ${share}`);
});

test('small exchanges during a flood wait at most one tick, and most do not wait', () => {
  const loop = new Loop();
  for (let index = 0; index < 50; index += 1) loop.greedy('crowd', 'mallory');
  loop.all();
  const quiet = loop.turns.open('berlin', () => undefined);
  let waited = 0;
  for (let exchange = 0; exchange < 1_000; exchange += 1) {
    loop.turn();
    if (loop.turns.spend(quiet, KIB)) continue;
    waited += 1;
    const [first, ...others] = loop.turns.tick();
    assert.equal(first, quiet, 'before all that always wait');
    for (const { resume: go } of others) go();
  }
  assert.ok(waited <= 1_000 / 64 + 1, `${waited} of 1,000 waited`);
});

test('a waiting flow is charged for further reads and is resumed only once', () => {
  const turns = new FairQueue(LIMITS);
  const flow = turns.open('berlin', () => undefined);
  while (turns.spend(flow, 64 * KIB));
  for (let reads = 0; reads < 10; reads += 1) assert.equal(turns.spend(flow, 64 * KIB), false);
  let returned = 0;
  while (turns.waiting > 0) returned += turns.tick().length;
  assert.equal(returned, 1);
});

test('every waiting flow is resumed exactly once as flows open and close', async () => {
  const steps = fc.array(
    fc.record({
      act: fc.constantFrom('open', 'spend', 'close', 'turn'),
      which: fc.nat(7),
      bytes: fc.integer({ min: 1, max: 200_000 }),
    }),
    { maxLength: 200 },
  );
  await fc.assert(
    fc.property(steps, (list) => {
      const turns = new FairQueue(LIMITS);
      const flows = new Map<number, ScheduledFlow>();
      const held = new Set<ScheduledFlow>();
      const turn = (): void => {
        for (const flow of turns.tick()) assert.ok(held.delete(flow), 'returned without waiting, or twice');
      };
      for (const { act, which, bytes } of list) {
        const flow = flows.get(which);
        if (act === 'turn') turn();
        else if (flow === undefined)
          flows.set(
            which,
            turns.open(`g${which % 2}`, () => undefined),
          );
        else if (act === 'close') {
          turns.close(flow);
          turns.close(flow);
          assert.equal(turns.spend(flow, bytes), true, 'a closed flow is not held');
          held.delete(flow);
          flows.delete(which);
        } else if (!turns.spend(flow, bytes)) held.add(flow);
        else assert.ok(!held.has(flow), 'a flow that waits may go on');
        assert.equal(turns.waiting, held.size);
      }
      for (let rounds = 0; held.size > 0; rounds += 1) {
        assert.ok(rounds < 10_000, 'a flow waits for ever');
        turn();
      }
    }),
  );
});

test('rejects invalid limits', () => {
  assert.throws(() => new FairQueue({ quantum: 0, perTick: 1 }), RangeError);
  assert.throws(() => new FairQueue({ quantum: 2, perTick: 1 }), RangeError);
});
