import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { STORES } from '../testing/world.ts';
import { Collection, jsonDecoder } from './collection.ts';
import { RecordError, openRegistryStore } from './registry-store.ts';

const PREFIX = `${AUTHORITY_PREFIX}counters/`;
const entry = { kind: 'labels.changed', actor: 'test', subject: 'a' } as const;

async function openCounters(t: TestContext) {
  const store = openRegistryStore(await STORES[0].open(t), () => undefined);
  t.after(() => store.close());
  const outcomes: string[] = [];
  const record = ({ outcome }: { outcome: string }): void => void outcomes.push(outcome);
  const counters = new Collection(store, PREFIX, jsonDecoder(z.object({ count: z.int() })));
  return { store, counters, outcomes, audit: { record, commit: async (one) => record(one) } };
}

describe('a collection', () => {
  it('applies each of several concurrent updates once', async (t) => {
    const { counters, audit } = await openCounters(t);
    const increment = (): Promise<number> =>
      counters.update('a', ({ count } = { count: 0 }) => ({ result: count, record: { count: count + 1 } }), audit);
    const seen = await Promise.all(Array.from({ length: 8 }, increment));
    assert.deepEqual(new Set(seen), new Set([0, 1, 2, 3, 4, 5, 6, 7]));
    assert.deepEqual(await counters.list(), [{ count: 8 }]);
  });

  it('audits every lost race as failed, and gives up with an error that clients retry', async (t) => {
    const { counters, audit, outcomes } = await openCounters(t);
    const lose = async () => {
      await counters.put('a', { count: 1 });
      return { result: true, record: { count: 2 }, entry };
    };
    await assert.rejects(counters.update('a', lose, audit), { code: 'unavailable' });
    assert.deepEqual(outcomes.slice(-2), ['done', 'failed']);
    assert.deepEqual(await counters.list(), [{ count: 1 }]);
  });

  it('keeps the expiry of a record that it updates, and deletes on request', async (t) => {
    const { counters, audit } = await openCounters(t);
    await counters.put('a', { count: 1 }, 60_000);
    const { lease } = await counters.read('a');
    await counters.update('a', () => ({ result: undefined, record: { count: 2 } }), audit);
    assert.notEqual(lease, 0n);
    assert.equal((await counters.read('a')).lease, lease);
    await counters.update('a', () => ({ result: undefined, record: null }), audit);
    assert.equal(await counters.find('a'), undefined);
  });

  it('never mistakes an invalid record for a missing one', async (t) => {
    const { store, counters } = await openCounters(t);
    await store.commit({ compares: [], steps: [{ type: 'put', key: `${PREFIX}a`, value: '{', lease: 0n }] });
    await assert.rejects(counters.find('a'), RecordError);
  });
});
