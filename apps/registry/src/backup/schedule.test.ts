import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { TRUST_KEY } from '@xylem/pki';
import { waitForLog, ops } from '../testing/observe.ts';
import { startRegistryWithCa, embedded, createTempDir } from '../testing/world.ts';
import { decodeBackup } from './archive.ts';
import { isEncrypted } from './encryption.ts';

test('scheduled backups are private and audited, and only surplus ones of this registry are deleted', async (t) => {
  const dir = await createTempDir(t);
  const foreign = ['notes.txt', 'xylem-r1-b-20200101T000000Z.backup', 'xylem-r2-20200101T000000Z.backup'];
  for (const name of [...foreign, 'xylem-r1-20200101T000000Z.backup']) writeFileSync(join(dir, name), '');
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), {
    backup: { dir, intervalMs: 1_000, keep: 2 },
  });
  await waitForLog(registry, /"event":"backup\.created"/, 3);
  await registry.kill();
  const own = readdirSync(dir).filter((name) => !foreign.includes(name));
  assert.deepEqual([own.length, readdirSync(dir).length], [2, 5]);
  for (const name of own) {
    assert.equal(statSync(join(dir, name)).mode & 0o777, 0o600);
    const { records } = await decodeBackup(readFileSync(join(dir, name)), name);
    assert.ok(records.some(({ key }) => key === TRUST_KEY));
  }
  assert.match(registry.lines.join(''), /"kind":"backup\.created","actor":"registry\/r1"/);
});

test('a restart does not repeat a backup that is not due, and a passphrase file encrypts it', async (t) => {
  const [dir, store] = [await createTempDir(t), await embedded(t)];
  const passphraseFile = join(await createTempDir(t), 'passphrase');
  writeFileSync(passphraseFile, 'correct horse\n', { mode: 0o600 });
  const backup = { dir, intervalMs: 3_600_000, keep: 7, passphraseFile };
  const first = await startRegistryWithCa(t, 'r1', store, { backup });
  await waitForLog(first, /"event":"backup\.created"/);
  await first.kill();
  const second = await startRegistryWithCa(t, 'r1', store, { backup });
  await second.kill();
  assert.doesNotMatch(second.lines.join(''), /backup\.created/);
  const [name = '', ...others] = readdirSync(dir);
  assert.deepEqual([name.endsWith('.age'), isEncrypted(readFileSync(join(dir, name))), others], [true, true, []]);
});

test('a failing backup is reported and retried, and does not fail readiness', async (t) => {
  const dir = join(await createTempDir(t), 'backups');
  writeFileSync(dir, 'a file in place of the directory');
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), {
    backup: { dir, intervalMs: 1_000, keep: 1 },
  });
  await Promise.all([waitForLog(registry, /backup\.failed/), registry.ready()]);
  assert.match(await ops(registry, '/metrics'), /^xylem_backup_healthy\S* 0$/m);
  assert.equal(await ops(registry, '/readyz'), '200 ok\n');
  rmSync(dir);
  await waitForLog(registry, /"event":"backup\.created"/, 2);
  assert.match(await ops(registry, '/metrics'), /^xylem_backup_healthy\S* 1$/m);
  await registry.kill();
});
