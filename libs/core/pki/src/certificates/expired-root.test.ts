import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findExpiredRoot } from './expired-root.ts';
import { derToPem } from './pem.ts';
import { createRootCa } from './root.ts';

test('only the first root of a bundle counts, and only after its last valid moment', async () => {
  const [old, next] = [await createRootCa('xylem.internal', Date.now(), 60_000), await createRootCa('xylem.internal')];
  for (const [ca, afterMs, expected] of [
    [old.pem, 0, undefined],
    [old.pem, 1, old.fingerprint],
    [old.pem + next.pem, 1, old.fingerprint],
    [next.pem + old.pem, 1, undefined],
    ['', 1, undefined],
    [derToPem(Buffer.from('damaged')), 1, undefined],
  ] as const)
    assert.equal(findExpiredRoot(ca, old.notAfterMs + afterMs)?.fingerprint, expected);
});
