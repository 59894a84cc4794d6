import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { labelsKey } from '../../store/records/label-record.ts';
import { StoreMirror } from '../../store/mirror.ts';
import { CurrentFacts } from './current-facts.ts';

test('a large store is read in slices, and observed once, with the changes that were made meanwhile', async (t) => {
  // Each look at the clock uses up a slice, however fast the machine is.
  let nowMs = 0;
  t.mock.method(performance, 'now', () => (nowMs += 1_000));
  const kvs = Array.from({ length: 2_500 }, (_, index) => ({ key: labelsKey(`s${index}`), value: 'old' }));
  const mirror = new StoreMirror({ list: async () => ({ kvs, revision: 7n }), openWatch() {}, onLost() {} });
  const observations = [];
  const facts = new CurrentFacts(mirror, (observation) => observations.push(observation));
  t.after(() => [facts, mirror].forEach((each) => each.close()));
  mirror.start();
  await new Promise((resolve) => mirror.onChange(resolve));
  const events = [
    { type: 'put', kv: { key: labelsKey('s0'), value: 'new' } },
    { type: 'delete', key: labelsKey('s1') },
  ];
  mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 1, events, revision: 8n });
  assert.deepEqual([facts.isReading, facts.values, observations], [true, undefined, []]);
  while (facts.isReading) await setImmediate();
  assert.deepEqual(
    observations.map((each) => [each.revision, each.isWhole, each.facts.length]),
    [[8n, true, 2_499]],
  );
  assert.equal(facts.values.get('site/s0 labels'), 'new');
});
