import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeUser, encodeUser } from '../users/user-record.ts';
import { encodePublications } from './wire.ts';

const key = (name, sinceMs, more = {}) => ({ name, hash: 'a'.repeat(64), sinceMs, expiresAtMs: 9, ...more });
const published = [
  { at: '53/udp' },
  { at: 'ci.example', keys: [key('hook', 1, { pathPrefix: '/hooks' }), key('guest', 2)] },
  { at: 'photos.example/ann', keys: [key('link', 1)] },
  { at: 'vault.example', passthrough: true },
].map((one) => ({ ...one, leaf: 'berlin', node: 'web', port: 80, sinceMs: 1 }));
const user = { name: 'ann', groups: [], published, disabled: false, changedBy: '', changedAtMs: 0 };

test('the fields that release 0.5 reads hold nothing whose restriction it would ignore', () => {
  for (const encoded of [JSON.parse(encodeUser(user)), encodePublications(published)]) {
    assert.deepEqual(
      encoded.published.map(({ at }) => at),
      ['53/udp'],
    );
    assert.deepEqual(
      encoded.keyedHosts.flatMap(({ keys }) => keys.map(({ name }) => name)),
      ['guest'],
    );
  }
  assert.deepEqual(decodeUser(encodeUser(user)).published, published);
});
