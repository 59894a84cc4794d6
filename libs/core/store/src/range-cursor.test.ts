import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { RangeCursor } from './range-cursor.ts';

const generate = (length, format) => Array.from({ length }, (_, index) => format(index));
const compare = (a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b));

/** Lists `/x/` as etcd would, and counts the keys that it visits. */
function list(stored, limit) {
  const all = ['/w/1', ...stored, '/x0', '/y/1'].sort(compare);
  const cursor = new RangeCursor({ start: '/x/', end: '/x0' });
  const [keys, cost] = [[], { requests: 0, visited: 0 }];
  for (let hasMore = true; hasMore;) {
    const { key, end } = cursor.range;
    const found = all.slice(...[key, end].map((bound) => all.findIndex((each) => each >= bound)));
    [cost.requests, cost.visited] = [cost.requests + 1, cost.visited + found.length];
    keys.push(...found.slice(0, limit));
    hasMore = cursor.advance({ kvs: found.slice(0, limit).map((each) => ({ key: each })), more: found.length > limit });
  }
  assert.deepEqual(keys, all.slice(1, -2));
  return cost;
}

test('every key is listed once, whatever the keys share', () => {
  const keys = ['/x/', '/x/a', '/x/a\0', '/x/a/', '/x/a0', '/x/a~', '/x/a~~', '/x/\x7f1', '/x/\x7f2', '/x/é1', '/x/é2'];
  for (const limit of [1, 2, 3]) list(keys, limit);
  assert.equal(list(keys, 11).requests, 1);
});

for (const [name, format] of [
  ['numbered', (index) => `/x/${index % 2 ? 'identities' : 'roster'}/leaf/site-${index >> 1}/agent/a1`],
  ['random', (index) => `/x/devices/${hash('sha1', String(index))}`],
]) {
  test(`200 pages of ${String(name)} keys do not visit the rest of the listing each`, () => {
    const { requests, visited } = list(generate(10_000, format), 50);
    assert.ok(requests < 600 && visited < 250_000, `${requests} requests visited ${visited} keys`);
  });
}
