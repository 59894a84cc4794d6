import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashPublicationKey } from '@xylem/api';
import {
  addPublication,
  assertSupportsPassthrough,
  createPublicationKey,
  describeKeyChange,
  nameAppKey,
} from './publication-keys.ts';
import { MAX_PUBLISHED } from '../../store/records/user-record.ts';

const HOST = 'hooks.apps.example';
const HASH = 'a'.repeat(64);
const DAY_SECONDS = 86_400;
const PUBLIC = { at: HOST, leaf: 'berlin', node: 'web', port: 80, sinceMs: 1 };
const keyed = (...names: string[]) => ({
  ...PUBLIC,
  keys: names.map((name) => ({ name, hash: name, expiresAtMs: name === 'expired' ? 0 : 1 })),
});
const withKey = (fields: object) => ({ ...PUBLIC, keys: [{ ...keyed('k').keys[0], ...fields }] });
const [open, sources] = [withKey({ isPublic: true }), ['192.0.2.0/24']];

test('a key needs a host name, a valid name, a bounded lifetime and a plain path', (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: 500 });
  const create = ({ at = HOST, ...key }) => createPublicationKey(at, { name: 'ci', ttlSeconds: 0, ...key });
  for (const [key, problem] of [
    [{ at: '' }, /a port cannot/],
    [{ at: '8080' }, /a port cannot/],
    [{ name: 'C I' }, /invalid key name/],
    [{ ttlSeconds: 366 * DAY_SECONDS + 1 }, /at most 366d/],
    [{ pathPrefix: '/a/../b' }, /invalid path prefix/],
    [{ publicKeyHash: `${HASH}0` }, /invalid public key hash/],
    [{ isPublic: true, ttlSeconds: 1 }, /a public app has no/],
    [{ isPublic: true, pathPrefix: '/a' }, /a public app has no/],
    [{ isPublic: true, publicKeyHash: HASH }, /a public app has no/],
  ])
    assert.throws(() => create(key), problem);
  for (const [ttlSeconds, days, path] of [
    [0, 90],
    [366 * DAY_SECONDS, 366, { pathPrefix: '/hooks' }],
  ]) {
    const { secret, record } = create({ ttlSeconds, ...path });
    const expiresAtMs = (days * DAY_SECONDS + 1) * 1_000;
    assert.deepEqual(record, { name: 'ci', hash: hashPublicationKey(secret), sinceMs: 500, expiresAtMs, ...path });
  }
});

test('a certificate and a public app have no secret', () => {
  for (const [key, record] of [
    [{ publicKeyHash: HASH }, { hash: HASH, isCertificate: true }],
    [{ isPublic: true }, { isPublic: true }],
  ])
    assert.partialDeepStrictEqual(createPublicationKey(HOST, { name: 'ci', ttlSeconds: 0, ...key }), {
      secret: undefined,
      record,
    });
});

test('passthrough needs a host name without keys', () => {
  assertSupportsPassthrough(HOST, false);
  assert.throws(() => assertSupportsPassthrough(HOST, true), /cannot check a key/);
  for (const at of ['', '8080']) assert.throws(() => assertSupportsPassthrough(at, false), /needs a host name/);
});

test('publishing again removes no protection, and stays within the limits', (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  const passthrough = { ...PUBLIC, passthrough: true };
  const ports = Array.from({ length: MAX_PUBLISHED }, (_, index) => ({ ...PUBLIC, at: String(index) }));
  const full = { ...keyed(...Array(100).fill('k')), at: 'other.example' };
  for (const [own, wanted, expected] of [
    [[PUBLIC], keyed('a'), [keyed('a')]],
    [[keyed('a', 'expired')], keyed('b'), [keyed('a', 'b')]],
    [[keyed('a')], keyed('b', 'a'), /already has the key a/],
    [[keyed('a')], withKey({ name: 'a' }), /already has the key a/],
    [[keyed('a')], withKey({ hash: 'a' }), /already has the key a/],
    [[open], open, [open]],
    [[open], keyed('a'), [{ ...open, keys: [...open.keys, ...keyed('a').keys] }]],
    [[keyed('a')], open, [{ ...open, keys: [...keyed('a').keys, ...open.keys] }]],
    [[keyed('a')], { ...PUBLIC, sources }, [{ ...keyed('a'), sources }]],
    [[keyed('a')], { ...PUBLIC, sources, port: 22 }, /needs a key/],
    [[keyed('a')], { ...passthrough, sources }, /needs a key/],
    [[keyed('a')], PUBLIC, /needs a key/],
    [[keyed()], PUBLIC, /needs a key/],
    [[keyed('a')], { ...keyed('b'), port: 22 }, /needs a key/],
    [[passthrough], PUBLIC, /with TLS passthrough/],
    [[passthrough], passthrough, [passthrough]],
    [ports.slice(1), PUBLIC, [...ports.slice(1), PUBLIC]],
    [ports, PUBLIC, /which is the limit/],
    [[full], PUBLIC, [full, PUBLIC]],
    [[full], keyed('a'), /at most 100 keys/],
  ]) {
    if (expected instanceof RegExp) assert.throws(() => addPublication(own, wanted), expected);
    else assert.deepEqual(addPublication(own, wanted), expected);
  }
});

test('a change names the added and revoked keys, and whether the publication stays', () => {
  for (const [before, after, details] of [
    [PUBLIC, PUBLIC, {}],
    [undefined, keyed('a'), { addedKeys: 'a' }],
    [keyed('a'), undefined, { revokedKeys: 'a' }],
    [keyed('a', 'b'), keyed('b', 'c'), { addedKeys: 'c', revokedKeys: 'a', keysOnly: true }],
    [keyed('a'), { ...keyed('a'), sinceMs: 2 }, {}],
    [PUBLIC, open, { addedKeys: 'k', isPublic: true }],
    [keyed('a', 'k'), open, { revokedKeys: 'a', keysOnly: true }],
    [
      keyed('a'),
      withKey({ isCertificate: true, sources }),
      { addedKeys: 'k', revokedKeys: 'a', keysOnly: true, keySources: sources[0], isCertificate: true },
    ],
  ])
    assert.deepEqual(describeKeyChange(before, after).details, details);
});

test('no key of an app is named public, and a stored key of that name does not keep the app private', () => {
  const entry = { name: 'public', isPublic: true } as const;
  assert.equal(nameAppKey(HOST, entry, ['guest']), 'public');
  assert.equal(nameAppKey(HOST, entry, ['public', 'public-2']), 'public-3');
  assert.equal(nameAppKey(HOST, { name: 'guest' }, ['public']), 'guest');
  assert.throws(() => nameAppKey(HOST, { name: 'public' }, []), {
    message: /cannot be named public/,
    remedy: /--name/,
  });
  assert.throws(() => nameAppKey(HOST, { name: 'guest' }, ['guest']), /already has the key guest/);
});
