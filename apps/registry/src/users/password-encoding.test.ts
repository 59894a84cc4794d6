import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PasswordHasher } from './passwords.ts';

test('a password that an older client decoded with the wrong encoding is not stored', async () => {
  const decoded = Buffer.from('efe0f0eeebfceceee9', 'hex').toString('utf8');
  await assert.rejects(new PasswordHasher().hash(decoded), /it is not UTF-8 text/);
});
