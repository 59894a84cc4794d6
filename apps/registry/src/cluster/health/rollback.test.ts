import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { STAMPS_PREFIX } from '../../store/checkpoints.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { adminChannel } from '../../testing/enrolment.ts';
import { STORES, createTempDir, createTestSettings, startRegistryWithCa } from '../../testing/world.ts';
import { RollbackDetector } from './rollback-detector.ts';
import { findAuditLogs } from '@xylem/audit';
import { prepareBackup, readRolledBackStore } from '../../backup/index.ts';

test('an old copy of the embedded store keeps serving, with an alarm that outlasts restarts', async (t) => {
  const [dataDir, current, copy] = [await createTempDir(t), await createTempDir(t), await createTempDir(t)];
  const addUser = async (storeDir: string, name: string) => {
    const registry = await startRegistryWithCa(t, 'r1', { kind: 'embedded', dataDir: storeDir }, { dataDir });
    const channel = adminChannel(t, registry, dataDir);
    await channel.unary(AdminService.putUser, admin.PutUserRequest.fromPartial({ name }), 20_000);
    const { problems } = await channel.unary(AdminService.getHealth, {}, 20_000);
    await registry.kill();
    return problems.filter(({ component }) => component === 'rollback').map(({ detail }) => detail);
  };
  assert.deepEqual(await addUser(current, 'ada'), []);
  cpSync(current, copy, { recursive: true });
  assert.deepEqual(await addUser(current, 'bob'), []);
  const alarm = await addUser(copy, 'eve');
  assert.match(alarm.join(), /rolled back to its state of .*may be back/);
  assert.deepEqual(await addUser(copy, 'joe'), alarm);
});

test('a root proxy cannot invent a rollback', async (t) => {
  const store = openRegistryStore(await STORES[0].open(t), () => undefined, 'r1');
  t.after(() => store.close());
  const detector = new RollbackDetector({
    store,
    settings: { dataDir: await createTempDir(t), store: { kind: 'embedded' } },
    telemetry: { metrics: { observe: () => undefined }, log: { error: () => undefined } },
    keyring: { secrets: [Buffer.alloc(32)] },
    replica: { rollbackError: '' },
  } as never);
  store.mirror.start();
  await store.commit({ compares: [], steps: [{ type: 'delete', key: `${STAMPS_PREFIX}none` }] });
  const signed = await eventually('a checkpoint', () => detector.signCheckpoint());
  for (const text of [signed, signed.replace('"revision":"', '"revision":"9'), '', 'a b'])
    await detector.checkRootProxy(text);
  assert.deepEqual(detector.problems(), []);
});

test('neither a change on the rolled-back store nor a late snapshot time hides a withdrawal', async (t) => {
  const [dataDir, current, copy] = [await createTempDir(t), await createTempDir(t), await createTempDir(t)];
  const keys = { dataDir, audit: { file: join(dataDir, 'r1.audit'), required: false } };
  const setGroups = async (storeDir: string, groups: string[]) => {
    const registry = await startRegistryWithCa(t, 'r1', { kind: 'embedded', dataDir: storeDir }, keys);
    const request = admin.PutUserRequest.fromPartial({ name: 'ada', groups, replace: true });
    await adminChannel(t, registry, dataDir).unary(AdminService.putUser, request, 20_000);
    await registry.kill();
  };
  await setGroups(current, ['ops']);
  cpSync(current, copy, { recursive: true });
  await setGroups(current, []);
  await setGroups(copy, ['ops', 'dev']);
  const settings = { ...createTestSettings('r1', { kind: 'embedded', dataDir: copy }), ...keys };
  const backup = await readRolledBackStore(settings, { force: false, snapshotAtMs: Date.now() });
  const { report } = await prepareBackup(backup, await findAuditLogs([keys.audit.file]));
  assert.ok(report.withdrawn.includes('user/ada: removed the group ops'), JSON.stringify(report));
  assert.match(report.undecided[0].text, /granted after the rollback .*user\/admin@r1/);
});
