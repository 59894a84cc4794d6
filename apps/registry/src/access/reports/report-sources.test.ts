import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createRootCa } from '@xylem/pki';
import { isTimeOfSetup } from './report-sources.ts';

test('a history lacks nothing only if it began with the first CA', async () => {
  const nowMs = Date.now();
  const root = await createRootCa('xylem.internal', nowMs);
  for (const [generation, laterMs, expected] of [
    [1, 5_000, true],
    [1, 120_000, false],
    [4, 5_000, false],
  ] as const) {
    const get = () => JSON.stringify({ phase: 'steady', generation, roots: [{ ...root, state: 'active' }] });
    assert.equal(isTimeOfSetup({ mirror: { get } }, nowMs + laterMs), expected);
  }
});
