import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeKeyedHosts, planKeyedHosts } from './keyed-hosts.ts';

test('a host that needed a key is remembered from the end of its publication until it is published again', () => {
  const both = { published: [{ at: 'keyed', keys: [] }, { at: 'public' }] };
  const many = Array.from({ length: 256 }, (_, index) => String(index));
  for (const [remembered, before, after, written] of [
    [[], both, both, []],
    [[], both, { published: [{ at: 'public' }] }, [['keyed']]],
    [['keyed'], both, undefined, []],
    [['keyed', 'other'], undefined, both, [['other']]],
    [[], undefined, { published: [{ at: '22', sources: ['::/0'] }] }, [['22 limited']]],
    [['22 limited'], { published: [{ at: '22', sources: ['::/0'] }] }, undefined, []],
    [['22 limited'], undefined, { published: [{ at: '22' }] }, [[]]],
    [many, both, undefined, [[...many.slice(1), 'keyed']]],
  ]) {
    const values = planKeyedHosts('key', remembered, before, after).map(({ value }) => decodeKeyedHosts(value));
    assert.deepEqual(values, written);
  }
});
