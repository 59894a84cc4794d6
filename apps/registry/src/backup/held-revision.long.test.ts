import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { ROLLBACK_KEY } from '../store/checkpoints.ts';
import { createEmptyStore } from '../testing/restore-bench.ts';
import { createTempDir, createTestSettings, startRegistryWithCa } from '../testing/world.ts';
import { readHeldRevision, saveHeldRevision } from './held-revision.ts';
import { restoreBackup } from './restore.ts';

test('a restore into an emptied etcd starts above the revision of the store that was held', async (t) => {
  const dataDir = await createTempDir(t);
  const held = await startRegistryWithCa(t, 'r1', await createEmptyStore(t, { name: 'etcd' }), { dataDir });
  const backup = await held.services.maintenance.take();
  const rollback = { sinceMs: Date.now(), detectedAtMs: Date.now(), isFromRootProxy: false, repeatsRevisions: false };
  const put = { type: 'put', key: ROLLBACK_KEY, value: JSON.stringify(rollback), lease: 0n } as const;
  await held.services.store.commit({ compares: [], steps: [put] });
  await eventually(() => BigInt(readHeldRevision(dataDir)?.revision ?? 0) > backup.revision);
  await held.kill();

  // Debian's etcd cannot bump its revision. This is the result for a store that had been restored before.
  const bumped = BigInt(Date.now()) + 1_000_000_000n;
  saveHeldRevision(dataDir, bumped);
  const empty = await createEmptyStore(t, { name: 'etcd' });
  const target = { ...createTestSettings('r1', empty), dataDir };
  await restoreBackup(backup, { target, force: false, file: 'backup', actor: 'tester' });
  const restored = await startRegistryWithCa(t, 'r1', empty, { dataDir });
  assert.ok((await restored.services.maintenance.take()).revision > bumped);
});
