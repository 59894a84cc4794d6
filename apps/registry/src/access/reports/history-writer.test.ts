import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { openRegistryStore } from '../../store/registry-store.ts';
import { embedded } from '../../testing/world.ts';
import type { Observation } from './current-facts.ts';
import { countBytes, readHistory } from './history-log.ts';
import { HistoryWriter } from './history-writer.ts';

const DAY_MS = 86_400_000;

async function openBench(t: TestContext, settings: object = {}) {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  const open = () => new HistoryWriter(store, { retentionMs: 30 * DAY_MS, maxBytes: 1_000_000, ...settings });
  /** Writes to the store, as the change itself would, and returns what a replica would observe. */
  const observe = async (
    atMs: number,
    facts: Record<string, string | undefined>,
    isWhole = false,
  ): Promise<Observation> => {
    await store.commit({ compares: [], steps: [{ type: 'put', key: '/xylem/test', value: '', lease: 0n }] });
    return {
      revision: (await store.read('/xylem/test', String)).modRevision,
      atMs,
      facts: Object.entries(facts),
      isWhole,
    };
  };
  const read = async () => {
    const { head, entries } = await readHistory(store);
    return {
      head: head ?? assert.fail(),
      entries,
      changes: entries.flatMap(({ changes }) => changes ?? assert.fail()),
    };
  };
  return { open, observe, read };
}

test('each change is stored once, and a lagging replica undoes nothing', async (t) => {
  const { open, observe, read } = await openBench(t);
  const seen = [await observe(1, { a: '1' }, true), await observe(2, { a: '2' }), await observe(3, { a: undefined })];
  await Promise.all([open().append(seen, 3), open().append(seen, 3)]);
  await open().append(seen.slice(0, 2), 4);
  const { head, changes } = await read();
  assert.deepEqual(changes, [
    [1, 'a', '1'],
    [2, 'a', '2'],
    [3, 'a', null],
  ]);
  assert.deepEqual(head.gaps, []);
});

test('a change that no replica saw, or a long silence, leaves a gap', async (t) => {
  const { open, observe, read } = await openBench(t);
  await open().append([await observe(10, { a: '1', b: '1' }, true)], 10);
  await open().append([await observe(20, { a: '1', b: '1' }, true)], 20);
  assert.deepEqual((await read()).head.gaps, []);
  await open().append([await observe(30, { a: '2' }, true)], 30);
  await open().append([await observe(DAY_MS, { a: '2' }, true)], DAY_MS);
  const { head, changes } = await read();
  assert.deepEqual(changes.slice(2), [
    [30, 'a', '2'],
    [30, 'b', null],
  ]);
  assert.deepEqual(head.gaps, [
    { fromMs: 10, untilMs: 30 },
    { fromMs: 30, untilMs: DAY_MS },
  ]);
});

test('retention deletes replaced values, and keeps those that were in effect when the history starts', async (t) => {
  const { open, observe, read } = await openBench(t);
  const [writer, idle, nowMs] = [open(), open(), Date.now()];
  const daysAgo = (days: number): number => nowMs - days * DAY_MS;
  await idle.append([await observe(daysAgo(90), { kept: '1', changed: '1', removed: '1' }, true)], daysAgo(90));
  await writer.append([await observe(daysAgo(60), { changed: '2', removed: undefined })], daysAgo(60));
  await writer.append([await observe(daysAgo(10), { changed: '3' })], nowMs);
  await writer.compactIfDue();
  await idle.append([await observe(nowMs, { removed: '1' })], nowMs);
  const { head, changes } = await read();
  assert.deepEqual(
    changes.map(([, key, value]) => `${key}=${value}`),
    ['kept=1', 'changed=2', 'changed=3', 'removed=1'],
  );
  assert.ok(head.sinceMs >= daysAgo(30) && head.sinceMs < daysAgo(29));
});

test('A192: a flood of changes cannot fill the store, and the history then starts later', async (t) => {
  const maxBytes = 100_000;
  const { open, observe, read } = await openBench(t, { maxBytes });
  const [writer, startMs] = [open(), Date.now() - 1_000];
  for (let step = 0; step < 40; step += 1) {
    await writer.append(
      [await observe(startMs + step, { policy: randomBytes(7_000).toString('hex') })],
      startMs + step,
    );
    await writer.compactIfDue();
  }
  const { head, entries, changes } = await read();
  assert.ok(countBytes(entries) <= maxBytes);
  assert.ok(head.sinceMs > startMs && changes.length > 3);
  assert.deepEqual([changes[0][0], changes.at(-1)?.[0]], [head.sinceMs, startMs + 39]);
});

test('facts that exceed one entry are stored in several', async (t) => {
  const { open, observe, read } = await openBench(t);
  const facts = Object.fromEntries(Array.from({ length: 6 }, (_, index) => [`k${index}`, 'x'.repeat(100_000)]));
  await open().append([await observe(1, facts, true)], 1);
  const { head, entries, changes } = await read();
  assert.deepEqual([entries.length, changes.length, head.gaps], [3, 6, []]);
});
