import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StoreEvent } from '@xylem/store/types';
import { StoreMirror } from './mirror.ts';

test('reports its staleness from the loss of the watch until the records are reloaded', async (t) => {
  let failing = false;
  let listed = Promise.withResolvers<void>();
  const mirror = new StoreMirror({
    list: async () => {
      if (failing) throw new Error('unreachable');
      return Promise.resolve({ kvs: [], revision: 7n });
    },
    openWatch: () => undefined,
    onLost: () => undefined,
  });
  t.after(() => mirror.close());
  mirror.onChange(() => listed.resolve());
  mirror.start();
  await listed.promise;
  assert.equal(mirror.behindMs, 0);
  failing = true;
  mirror.handleWatchEvent({ type: 'watchLost', watch: 1, detail: 'cut' });
  await new Promise((resolve) => setImmediate(resolve));
  const first = mirror.behindMs;
  assert.ok(first > 0);
  mirror.handleWatchEvent({ type: 'watchLost', watch: 1, detail: 'cut again' });
  assert.ok(mirror.behindMs >= first, 'counted from the first loss');
  failing = false;
  listed = Promise.withResolvers();
  await listed.promise;
  assert.equal(mirror.behindMs, 0);
});

test('during a bulk change, values are current and listeners are called twice a second and at its end', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const mirror = new StoreMirror({ list: () => assert.fail(), openWatch: () => undefined, onLost: () => undefined });
  let calls = 0;
  mirror.onChange(() => (calls += 1));
  mirror.throttleWhile('bulk');
  const deliver = (event: StoreEvent): void =>
    mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 0, revision: 1n, events: [event] });
  for (const key of ['bulk', 'a', 'b'])
    deliver({ type: 'put', kv: { key, value: key, createRevision: 1n, modRevision: 1n, lease: 0n } });
  assert.deepEqual([calls, mirror.get('b')], [0, 'b']);
  t.mock.timers.tick(500);
  assert.equal(calls, 1);
  deliver({ type: 'delete', key: 'bulk', modRevision: 2n });
  assert.equal(calls, 2);
});

test('decodes a record again only when its value or the decoder changes, also after a reload', async (t) => {
  let stored = { 'u/b': '[2]', 'u/a': '[1]', 'u/c': '[3]', 'v/a': '[4]' };
  const list = async () => ({ kvs: Object.entries(stored).map(([key, value]) => ({ key, value })), revision: 7n });
  const mirror = new StoreMirror({ list, openWatch: () => undefined, onLost: () => undefined });
  t.after(() => mirror.close());
  const changed = () => new Promise<void>((resolve) => mirror.onChange(resolve));
  const parse = t.mock.fn((text) => JSON.parse(text));
  mirror.start();
  await changed();
  const [first] = mirror.decodeUnder('u/', parse);

  const events = [
    { type: 'put', kv: { key: 'u/a', value: '[1]' } },
    { type: 'put', kv: { key: 'u/b', value: '[5]' } },
    { type: 'delete', key: 'u/c' },
  ];
  mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 1, events, revision: 8n });
  assert.deepEqual(mirror.decodeUnder('u/', parse), [[1], [5]]);
  assert.equal(mirror.decode('u/c', parse), undefined);

  stored = { 'u/a': '[1]', 'u/b': '[6]' };
  mirror.handleWatchEvent({ type: 'watchLost', watch: 1, detail: 'cut' });
  await changed();
  assert.deepEqual(mirror.decodeUnder('u/', parse), [[1], [6]]);
  assert.equal(mirror.decode('u/a', parse), first);
  assert.equal(parse.mock.callCount(), 5);
  assert.equal(mirror.decode('u/a', String), '[1]');
});
