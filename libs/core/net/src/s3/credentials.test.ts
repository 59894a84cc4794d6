import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { renewingProvider } from './credentials.ts';

test('credentials are renewed early and once for all callers, and outlast a failing issuer', async (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  let [calls, isDown] = [0, false];
  const provider = renewingProvider(async () => {
    calls += 1;
    if (isDown) throw new Error('down');
    return { credentials: { accessKeyId: `key${calls}`, secretAccessKey: 's' }, expiresAtMs: Date.now() + 600_000 };
  });
  const after = async (ms: number): Promise<string> => {
    await settle();
    t.mock.timers.tick(ms);
    return (await Promise.all([provider(), provider()]))[0].accessKeyId;
  };
  assert.deepEqual([await after(0), await after(299_000), calls], ['key1', 'key1', 1]);
  assert.deepEqual([await after(1_000), await after(0), calls], ['key1', 'key2', 2]);
  isDown = true;
  assert.deepEqual([await after(300_000), await after(1_000), calls], ['key2', 'key2', 3]);
  await assert.rejects(after(300_000), /down/);
  isDown = false;
  assert.equal(await after(5_000), 'key5');
});
