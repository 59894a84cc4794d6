import assert from 'node:assert/strict';
import { test } from 'node:test';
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
