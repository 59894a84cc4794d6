import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeHttpMethod } from './http-method.ts';

test('only a known method names a span', () => {
  for (const [method, known, expected] of [
    ['QUERY', undefined, ['QUERY', 'QUERY']],
    ['get', undefined, ['HTTP', '_OTHER', 'get']],
    ['PROPFIND', undefined, ['HTTP', '_OTHER', 'PROPFIND']],
    ['PROPFIND', 'GET, PROPFIND', ['PROPFIND', 'PROPFIND']],
    ['POST', 'GET, PROPFIND', ['HTTP', '_OTHER', 'POST']],
  ] as const) {
    const { name, attributes } = describeHttpMethod(method, known);
    assert.deepEqual([name, ...Object.values(attributes)], expected);
  }
});
