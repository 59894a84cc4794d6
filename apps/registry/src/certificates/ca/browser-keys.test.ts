import assert from 'node:assert/strict';
import { test } from 'node:test';
import { advanceRotation, createInitialTrust, createRootCa } from '@xylem/pki';
import { BrowserKeys } from './browser-keys.ts';
import { Keyring } from './keyring.ts';

const domain = 'xylem.internal';

test('the keys follow a change of the root', async () => {
  const [first, second] = [await createRootCa(domain), await createRootCa(domain)].map((root) =>
    createInitialTrust(root),
  );
  const keyring = new Keyring(domain, first);
  const keys = new BrowserKeys({ keyring, domain, page: '' });
  const before = keys.proxyKeys;
  keyring.follow(second);
  assert.notEqual(keys.proxyKeys.keySet, before.keySet);
  assert.deepEqual(
    keys.proxyKeys,
    new BrowserKeys({ keyring: new Keyring(domain, second), domain, page: '' }).proxyKeys,
  );
});

test('apps learn the next signing key during a rotation', async () => {
  const keyring = new Keyring(domain, createInitialTrust(await createRootCa(domain)));
  const keys = new BrowserKeys({ keyring, domain, page: '' });
  const rotate = (root?: Awaited<ReturnType<typeof createRootCa>>): object[] => {
    keyring.follow(advanceRotation(keyring.trust, root));
    return JSON.parse(keys.proxyKeys.keySet).keys;
  };
  const [, next] = rotate(await createRootCa(domain));
  rotate();
  assert.deepEqual(rotate(), [next]);
});
