import assert from 'node:assert/strict';
import { test } from 'node:test';
import { userKey } from '@xylem/pki';
import { ACCOUNT_PATH, PASSKEYS_PATH } from '@xylem/api';
import { changeRecords, openUserBench, readAsOldRegistry } from '../testing/user-bench.ts';
import { embedded } from '../testing/world.ts';

test('A109: /v1/passkeys refuses what /v1/account refuses, also at a registry whose mirror is behind', async (t) => {
  const store = await embedded(t);
  const { registry, putUser, logIn, send } = await openUserBench(t, store);
  await putUser('alice');
  const { accessToken } = await logIn('alice');
  const removePasskey = async (): Promise<number[]> => [
    (await send(ACCOUNT_PATH, { accessToken, change: { action: 'remove-passkey', id: 'x' } })).status,
    (await send(PASSKEYS_PATH, { accessToken, remove: 'x' })).status,
  ];
  assert.deepEqual(await removePasskey(), [200, 200]);
  t.mock.method(registry.authority.store.mirror, 'handleWatchEvent', () => undefined);

  const record = await readAsOldRegistry(store, 'alice');
  const invitation = { purpose: 'reset', hash: '0'.repeat(64), expiresAtMs: Date.now() + 60_000 };
  await changeRecords(store, { [userKey('alice')]: { ...record, invitation } });
  assert.deepEqual(await removePasskey(), [403, 403]);
  await changeRecords(store, { [userKey('alice')]: record });
  for (const disabled of [true, false]) {
    await putUser('alice', { disabled });
    assert.deepEqual(await removePasskey(), [401, 401]);
  }
});
