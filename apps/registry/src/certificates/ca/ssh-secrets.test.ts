import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createInitialTrust, createRootCa } from '@xylem/pki';
import { deriveRootSecret } from './keyring.ts';
import { findSshSecret, listSiteSecrets } from './ssh-secrets.ts';

test('a kept secret lasts until a root that was stored with it is distrusted', async () => {
  const trust = createInitialTrust(await createRootCa('xylem.internal'));
  const [root] = trust.roots;
  const own = deriveRootSecret(root).toString('base64');
  const signature = 'signed';
  const last = { fingerprint: 'b', successor: root.fingerprint, signature };
  const kept = { ...last, ssh: { secret: 'a2VwdA==', roots: ['a', 'b'] } };
  const cases = [
    ['no rotation', [], own],
    ['a routine rotation', [kept], 'a2VwdA=='],
    ['a rotation that kept nothing', [last], own],
    ['kept by an earlier rotation only', [{ ...kept, fingerprint: 'a', successor: 'b' }, last], own],
    ['the first root is distrusted', [{ fingerprint: 'a', successor: 'b' }, kept], own],
    ['the last root is distrusted', [{ ...kept, signature: undefined }], own],
    ['a root from before the secret is distrusted', [{ fingerprint: 'z', successor: 'a' }, kept], 'a2VwdA=='],
    ['a later rotation was rolled back', [{ ...last, fingerprint: 'd' }, kept], 'a2VwdA=='],
  ];
  for (const [name, retired, secret] of cases) assert.equal(findSshSecret({ trust, retired }).secret, secret, name);
  assert.deepEqual(findSshSecret({ trust, retired: [kept] }).roots, ['a', 'b', root.fingerprint]);
});

test('each removal of a site gives its name another signing secret', () => {
  const [kept, old, next] = [1, 2, 3].map((byte) => Buffer.alloc(32, byte));
  assert.deepEqual(listSiteSecrets(old, [old], undefined), [old]);
  assert.deepEqual(listSiteSecrets(kept, [old, next], undefined), [kept, old, next]);
  const [first, second] = ['1', '2'].map((removal) => listSiteSecrets(kept, [old, next], removal));
  assert.equal(new Set([kept, first[0], second[0]].map((secret) => secret.toString('hex'))).size, 3);
  assert.ok(first.length === 3 && first.every((secret) => ![kept, old, next].some((each) => each.equals(secret))));
  // Account states carry one signature for each secret, and agents accept four.
  const reversible = listSiteSecrets(kept, [old, next], '2', { before: '1' });
  assert.deepEqual([reversible.length, ...reversible.slice(0, 2)], [4, second[0], first[0]]);
});
