import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { createTempDir, createTestSettings, embedded, startRegistryWithCa } from '../testing/world.ts';
import { restoreBackup } from './restore.ts';

test('after a restore, a registry that was lost is expected until it is removed', async (t) => {
  const original = await startRegistryWithCa(t, 'r1', await embedded(t));
  const backup = { ...(await original.services.maintenance.take()), registries: ['r1', 'r2'] };
  const store = { kind: 'embedded', dataDir: await createTempDir(t) } as const;
  await restoreBackup(backup, {
    target: createTestSettings('r1', store),
    force: false,
    file: 'backup',
    actor: 'tester',
  });
  const { roster } = (await startRegistryWithCa(t, 'r1', store)).services;
  assert.deepEqual(roster.listOtherRegistries(), [{ id: 'r2', address: '' }]);
  assert.equal(await roster.remove('r2', 'tester'), true);
  await eventually(() => roster.listOtherRegistries().length === 0);
});
