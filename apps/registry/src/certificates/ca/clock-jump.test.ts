import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PROMPT_MS } from '@xylem/testkit/deadlines';
import { embedded, startRegistryWithCa } from '../../testing/world.ts';

// The timeout is shorter than the minute between two regular maintenance runs.
test('a registry renews its certificate as soon as the clock jumps', { timeout: 4 * PROMPT_MS }, async (t) => {
  const { authority } = await startRegistryWithCa(t, 'r1', await embedded(t));
  const renewed = new Promise<void>((resolve) => authority.onChange(resolve));
  const before = authority.tls.current().cert;
  const realNow = Date.now;
  t.mock.method(Date, 'now', () => realNow() + 3 * 3_600_000);
  await renewed;
  assert.notEqual(authority.tls.current().cert, before);
});
