import assert from 'node:assert/strict';
import { test } from 'node:test';
import { awaitApproval } from './second-factor.ts';

test('the user is not blamed for an approval that could not be checked', async () => {
  const expired = new AbortController();
  const send = (): Promise<never> => (expired.abort(), Promise.reject(new Error('connection refused')));
  await assert.rejects(awaitApproval(send, expired.signal, false), /the last check failed: connection refused; try/);
});
