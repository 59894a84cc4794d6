import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodePublications } from './wire.ts';

const key = (name, sinceMs, more = {}) => ({ name, hash: 'a'.repeat(64), sinceMs, expiresAtMs: 9, ...more });
const sources = ['192.0.2.0/24'];
const LIMITED_KEYS = [key('near', 3, { sources }), key('phone', 4, { isCertificate: true, pathPrefix: '/dav' })];
const published = [
  { at: '53/udp' },
  { at: 'ci.example', keys: [key('hook', 1, { pathPrefix: '/hooks' }), key('guest', 2), ...LIMITED_KEYS] },
  { at: 'photos.example/ann', keys: [key('link', 1), key('public', 2, { isPublic: true })] },
  { at: 'vault.example', passthrough: true },
  { at: '22', sources },
  { at: 'home.example', sources, keys: [key('link', 1)] },
  { at: 'safe.example', sources, passthrough: true },
].map((one) => ({ ...one, leaf: 'berlin', node: 'web', port: 80, sinceMs: 1 }));

test('a root proxy gets each restricted publication and key in the list for its restriction', () => {
  const encoded = encodePublications(published);
  assert.deepEqual(
    encoded.published.map(({ at }) => at),
    ['53/udp'],
  );
  assert.deepEqual(
    encoded.keyedHosts.flatMap(({ keys }) => keys.map(({ name }) => name)),
    ['guest'],
  );
  assert.deepEqual(
    [...encoded.keyedHosts, ...encoded.appKeys].flatMap(({ keys, pathKeys }) =>
      [...keys, ...(pathKeys ?? [])].map(({ name }) => name),
    ),
    ['guest', 'hook', 'link'],
  );
  assert.equal(encoded.passthroughHosts.length, 1);
  assert.equal(encoded.limitedPublications.length, 3);
});
