import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withExplainedDeadline } from '../../store/waits.ts';
import { PasswordHasher } from './passwords.ts';

test('a password that an older client decoded with the wrong encoding is not stored', async () => {
  const decoded = Buffer.from('efe0f0eeebfceceee9', 'hex').toString('utf8');
  await assert.rejects(new PasswordHasher().hash('alice', decoded), /it is not UTF-8 text/);
});

test('a request that has timed out gets no hash to store', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const hasher = new PasswordHasher({ N: 16, r: 1, p: 1 });
  let hashed: Promise<unknown> = Promise.resolve();
  const request = withExplainedDeadline(
    () => (hashed = hasher.hash('alice', 'a new password')),
    5_000,
    (problem) => assert.fail(problem),
  );
  t.mock.timers.tick(5_000);
  await Promise.all([
    assert.rejects(request, /did not finish the request/),
    assert.rejects(hashed, { reason: 'busy' }),
  ]);
});
