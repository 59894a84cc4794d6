import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterAuditSearch } from './audit-search.ts';

const QUERY = { words: [], user: '', enough: 1, afterMs: 0n, beforeMs: 0n };

/** The session's registry ends its page at `sinceMs`. Registry r2 is unreachable, and root proxy p2 ran until 500. */
function openSearch(stoppedByMs, sinceMs) {
  const dials = [];
  const search = new ClusterAuditSearch({
    proxy: 'p1',
    link: { unary: async () => ({ lines: [], sinceMs, silent: [] }) },
    peers: { names: () => [] },
    roster: {
      listAbsent: async (fromMs) => ({
        registries: [{ id: 'r2', stoppedByMs }],
        replicas: [],
        fileGaps: fromMs <= 500 ? ['p2'] : [],
      }),
      openRegistries: () => ({ find: ({ id }) => (dials.push(id), Promise.reject(new Error('gone'))), close() {} }),
    },
  });
  return { search, dials };
}

for (const [name, stoppedByMs, afterMs, sinceMs, expected] of [
  ['the whole log', 1_000, 0n, 0n, 'r2,p2'],
  ['a period that begins later', 1_000, 2_000n, 0n, ''],
  ['a page that ends later', 1_000, 0n, 2_000n, ''],
  ['a page that reaches back to the registry', 1_000, 0n, 900n, 'r2'],
  ['any period, if it is not known when the registry stopped', undefined, 2_000n, 0n, 'r2'],
])
  test(`stopped services and ${name}`, async () => {
    const { silent } = await openSearch(stoppedByMs, sinceMs).search.search({ ...QUERY, afterMs });
    assert.equal(silent.flatMap((gap) => gap.match(/\b[rp]2\b/) ?? []).join(), expected);
  });

test('an unreachable registry is dialled for a new search, but not for its further pages', async () => {
  const { search, dials } = openSearch(undefined, 900n);
  for (const [beforeMs, count] of [
    [0n, 1],
    [900n, 1],
    [0n, 2],
  ]) {
    assert.match((await search.search({ ...QUERY, beforeMs })).silent.join(), /registry r2 did not respond: gone/);
    assert.equal(dials.length, count);
  }
});
