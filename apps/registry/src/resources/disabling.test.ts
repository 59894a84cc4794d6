/** The files, an administrator and SCIM each disable users. The files must not undo what the other two did. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { ResourceService, resources } from '@xylem/wire/admin';
import {
  createSshKey,
  declareUsers,
  interceptProgress,
  listChanges,
  openResourceBench,
} from '../testing/resource-bench.ts';
import { openRestoreBench } from '../testing/restore-bench.ts';
import type { BenchRegistry } from '../testing/restore-bench.ts';
import { connectScim } from '../testing/scim-bench.ts';
import { STORES, embedded } from '../testing/world.ts';
import { getUserGroups } from '../store/records/user-record.ts';

const sam = (fields = ''): string => `---\nkind: User\nname: sam\n${fields}\n`;
const DISABLED = sam('disabled: true');

async function open(t: TestContext, before: (index: number) => Promise<void> | void = () => undefined) {
  const bench = await openResourceBench(t, interceptProgress(await embedded(t), before));
  const scim = await connectScim(t, bench);
  const path = await scim.create('/Users', { userName: 'sam' });
  return { ...bench, scim, path, isDisabled: async () => (await bench.findUser('sam'))?.disabled };
}

for (const method of ['PUT', 'DELETE'])
  test(`deleting the line does not enable a user whom SCIM has since deactivated with ${method}`, async (t) => {
    const { apply, diff, scim, path, isDisabled, putUser } = await open(t);
    await apply(DISABLED);
    await scim.send(method, path, { userName: 'sam', active: false });
    const { warnings } = await apply(sam());
    assert.equal(await isDisabled(), true);
    assert.match(warnings.join(), /sam stays disabled, because SCIM.*xylem users enable sam/);
    await putUser('sam', { disabled: false });
    assert.deepEqual(listChanges(await diff(sam())), []);
  });

test('`disabled: false` does not undo a deactivation on the next run', async (t) => {
  const { apply, scim, path, isDisabled } = await open(t);
  await apply(sam('disabled: false'));
  await scim.setActive(path, false);
  assert.match((await apply(sam('disabled: false'))).warnings.join(), /sam stays disabled/);
  assert.equal(await isDisabled(), true);
  await scim.setActive(path, true);
  assert.equal(await isDisabled(), false);
});

test('deleting the line does not enable a user whom an administrator disabled before or after it', async (t) => {
  const { apply, isDisabled, putUser } = await open(t);
  await apply(DISABLED);
  await putUser('sam', { disabled: true });
  assert.match((await apply(sam())).warnings.join(), /sam stays disabled, because an administrator/);
  assert.equal(await isDisabled(), true);
  await apply(DISABLED);
  await apply(sam());
  assert.equal(await isDisabled(), true);
});

test('deleting the line enables a user whom only the files disabled, also after other changes', async (t) => {
  const { apply, isDisabled, putUser } = await open(t);
  await apply(DISABLED);
  await apply(sam('disabled: true\ngroups: [ops]'));
  await putUser('sam', { groups: ['dev'], keepDisabled: true });
  await apply(sam());
  assert.equal(await isDisabled(), false);
});

test('a large run does not enable a user whom SCIM deactivates while it is being written', async (t) => {
  const bench = await open(t, async (index) => {
    if (index === 1) await bench.scim.setActive(bench.path, false);
  });
  await bench.apply(DISABLED);
  const { skipped } = await bench.tryApply(declareUsers(100, () => '') + sam());
  assert.equal(await bench.isDisabled(), true);
  assert.match(skipped.join(), /User sam was not changed/);
});

test('the files create a person whom SCIM lists as inactive as a disabled user', async (t) => {
  const { apply, diff, scim, path, isDisabled } = await open(t);
  await scim.setActive(path, false);
  assert.match((await apply(sam())).warnings.join(), /sam is created disabled/);
  assert.equal(await isDisabled(), true);
  assert.deepEqual(listChanges(await diff(sam())), []);
  await scim.setActive(path, true);
  assert.equal(await isDisabled(), false);
});

for (const order of [
  ['delete', 'remove'],
  ['remove', 'delete'],
])
  test(`the files create a person whom SCIM deleted as a disabled user (${order.join(', then ')})`, async (t) => {
    const { apply, scim, path, registry, isDisabled } = await open(t);
    await apply(sam());
    for (const step of order)
      await (step === 'delete' ? scim.send('DELETE', path) : registry.services.users.remove('sam', 'tester'));
    assert.match((await apply(sam())).warnings.join(), /sam is created disabled/);
    assert.equal(await isDisabled(), true);
    await scim.create('/Users', { userName: 'sam' });
    assert.equal(await isDisabled(), false);
    await registry.services.users.remove('sam', 'tester');
    await apply(sam());
    assert.equal(await isDisabled(), false);
  });

for (const fields of [`sshKeys: [${createSshKey()}]`, 'disabled: true'])
  test(`a reactivation does not enable a user who was created with ${fields.split(':')[0]} while inactive`, async (t) => {
    const { apply, scim, path, isDisabled } = await open(t);
    await scim.setActive(path, false);
    await apply(sam(fields));
    await apply(sam());
    await scim.setActive(path, true);
    assert.equal(await isDisabled(), true);
  });

test('the files and SCIM each withdraw only their own groups from a user who signs on', async (t) => {
  const { apply, diff, scim, path, registry } = await open(t);
  const listGroups = async () => getUserGroups((await registry.services.users.find('sam')).record, Date.now());
  const files = sam('groups: [both, files]');
  await apply(files);
  const login = { user: 'sam', issuer: 'https://id.example', subject: 's', groups: ['both', 'kept', 'provider'] };
  await registry.services.users.recordExternal(login);
  assert.deepEqual(listChanges(await diff(files)), []);
  for (const displayName of ['both', 'provider'])
    await scim.send('DELETE', await scim.create('/Groups', { displayName, members: [{ value: path.split('/')[2] }] }));
  assert.deepEqual(await listGroups(), ['both', 'files', 'kept']);
  await apply(sam());
  assert.deepEqual(await listGroups(), ['kept']);
});

test('after a restore, the files do not enable a user whom SCIM deactivated or deleted after the backup', async (t) => {
  const apply = ({ call }: BenchRegistry, text: string) =>
    call(
      ResourceService.applyResources,
      resources.ApplyResourcesRequest.fromPartial({ desired: { files: [{ path: 'all.yaml', text }] } }),
    );
  const bench = await openRestoreBench(t, STORES[0]);
  const kim = '---\nkind: User\nname: kim\ndisabled: false\n';
  const scim = await connectScim(t, bench.r1);
  await apply(bench.r1, DISABLED + kim);
  const backup = await bench.r1.takeBackup();
  for (const userName of ['sam', 'kim']) await scim.create('/Users', { userName, active: false });
  await scim.send('DELETE', await scim.create('/Users', { userName: 'lee' }));
  await bench.stop();
  const restored = await bench.restore(backup, [bench.logs]);
  assert.equal((await apply(restored, `${sam()}${kim}---\nkind: User\nname: lee\n`)).finished, true);
  const users = await restored.registry.services.users.list();
  assert.deepEqual(
    users.map(({ name, disabled }) => `${name} ${disabled}`),
    ['kim true', 'lee true', 'sam true'],
  );
});
