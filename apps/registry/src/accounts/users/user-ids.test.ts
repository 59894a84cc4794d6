import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RecordStore } from '@xylem/store';
import { revocationKey, userKey } from '@xylem/pki';
import { LOGINS_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import { USER_STATES_PREFIX, userStateKey } from '../../store/records/user-state-record.ts';
import { readAllRecords, writeRawRecords } from '../../testing/records.ts';
import { changeRecords, openUserBench, readAsOldRegistry } from '../../testing/user-bench.ts';
import { STORES, embedded } from '../../testing/world.ts';

async function readState(store: RecordStore, name: string) {
  return JSON.parse((await readAllRecords(store)).get(userStateKey(name)) ?? '{}');
}

for (const kind of STORES) {
  test(`existing users in the ${kind.name} get IDs, and their records and logins stay as they are`, async (t) => {
    const store = await kind.open(t);
    const before = await openUserBench(t, store);
    await before.putUser('alice');
    const { accessToken } = await before.logIn('alice');
    const { id } = await readState(store, 'alice');
    await before.registry.kill();
    await changeRecords(store, { [userStateKey('alice')]: undefined });
    const template = await readAsOldRegistry(store, 'alice');
    const names = Array.from({ length: 150 }, (_, index) => `user${index}`);
    await writeRawRecords(store, new Map(names.map((name) => [userKey(name), JSON.stringify({ ...template, name })])));
    const stored = await readAllRecords(store);

    const [upgraded] = await Promise.all([openUserBench(t, store), openUserBench(t, store, { id: 'r2' })]);
    const readIds = async (): Promise<string[]> =>
      [...(await readAllRecords(store))].flatMap(([key, text]) =>
        key.startsWith(USER_STATES_PREFIX) ? JSON.parse(text).id : [],
      );
    await eventually(async () => new Set(await readIds()).size === names.length + 1);
    const after = await readAllRecords(store);
    for (const key of ['alice', ...names].map(userKey)) assert.equal(after.get(key), stored.get(key));
    assert.equal((await upgraded.findUser('alice'))?.details?.id, id);
    assert.equal((await upgraded.send(LOGINS_PATH, { accessToken })).logins.length, 1);
    assert.equal((await upgraded.logIn('user7')).status, 200);
  });
}

test('an ID survives every change, also one that drops the creation time, and passes to no other user', async (t) => {
  const store = await embedded(t);
  const { putUser, call, findUser } = await openUserBench(t, store);
  await putUser('alice');
  const ids = [(await readState(store, 'alice')).id];
  assert.match(ids[0], /^[0-9a-f]{32}$/);
  await changeRecords(store, { [userKey('alice')]: await readAsOldRegistry(store, 'alice') });
  await putUser('alice', { disabled: true });
  await putUser('alice');
  await call(AdminService.resetUser, { name: 'alice', ttlSeconds: 0 });
  assert.equal((await readState(store, 'alice')).id, ids[0]);

  const expectNewId = async (): Promise<void> => {
    await eventually(async () => !ids.includes((await readState(store, 'alice')).id));
    ids.push((await readState(store, 'alice')).id);
    await eventually(async () => (await findUser('alice'))?.details?.id === ids.at(-1));
  };
  await call(AdminService.removeUser, { name: 'alice' });
  await putUser('alice');
  await expectNewId();

  // Older registries remove the user and add another, too quickly for this registry to see the name unused.
  const old = await readAsOldRegistry(store, 'alice');
  await changeRecords(store, { [userKey('alice')]: { ...old, createdAtMs: Date.now() } });
  await expectNewId();
  const removal = { identity: 'user/alice', beforeMs: Date.now(), reason: 'the user was removed' };
  const recreated = await readAsOldRegistry(store, 'alice');
  await changeRecords(store, { [userKey('alice')]: recreated, [revocationKey('user/alice')]: removal });
  await expectNewId();

  await changeRecords(store, { [userKey('alice')]: undefined });
  await eventually(async () => (await readState(store, 'alice')).isRemoved);
  await changeRecords(store, { [userKey('alice')]: old });
  await expectNewId();
});
