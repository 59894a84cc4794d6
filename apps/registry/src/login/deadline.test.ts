import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { test } from 'node:test';
import { openUserBench } from '../testing/user-bench.ts';
import { embedded } from '../testing/world.ts';

test('a login whose password check gets no CPU does not blame the store', async (t) => {
  const { putUser, logIn } = await openUserBench(t, await embedded(t));
  await putUser('alice');
  const stalled = t.mock.method(crypto, 'scrypt', () => undefined);
  syncBuiltinESMExports();
  t.after(() => (stalled.mock.restore(), syncBuiltinESMExports()));
  const { status, code, error } = await logIn('alice');
  assert.deepEqual(
    [status, code, error],
    [503, 'unavailable', 'the registry did not finish the request within 5 s, and waited mostly for password hashing'],
  );
});
