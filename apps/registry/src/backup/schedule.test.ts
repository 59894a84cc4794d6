import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import fs, {
  cpSync,
  existsSync,
  symlinkSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { Decrypter, generateIdentity, identityToRecipient } from 'age-encryption';
import { TRUST_KEY, decodeTrust } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { DAILY_BACKUPS, backupConfigSchema } from '../config/backup-settings.ts';
import { REGISTRIES_PREFIX } from '../store/records/roster-record.ts';
import { adminChannel } from '../testing/enrolment.ts';
import { waitForLog, ops } from '../testing/observe.ts';
import { startRegistryWithCa, embedded, createTempDir } from '../testing/world.ts';
import { decodeBackup } from './archive.ts';
import { assertProtected, listDestinations } from './destinations.ts';
import { isEncrypted } from './encryption.ts';

const createdIn = (dir: string): RegExp => new RegExp(`^(?=.*"event":"backup\\.created").*"file":"${dir}/xylem`);

async function countNewestRoots(dir: string): Promise<number | undefined> {
  const name =
    readdirSync(dir)
      .filter((each) => each.endsWith('.backup'))
      .toSorted()
      .at(-1) ?? '';
  const { records } = await decodeBackup(readFileSync(join(dir, name)), name);
  return decodeTrust(records.find(({ key }) => key === TRUST_KEY)?.value ?? '')?.roots.length;
}

test('by default a registry backs up into its data directory, and again when its CA changes', async (t) => {
  const dataDir = await createTempDir(t);
  const dir = join(dataDir, 'backups');
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  await waitForLog(registry, createdIn(dir));
  assert.deepEqual([statSync(dir).mode & 0o777, await countNewestRoots(dir)], [0o700, 1]);
  const step = admin.RotationStep.ROTATION_STEP_FORWARD;
  await adminChannel(t, registry, dataDir).unary(AdminService.rotateAuthority, { step, force: true }, 20_000);
  await waitForLog(registry, createdIn(dir), 2);
  await registry.kill();
  assert.equal(await countNewestRoots(dir), 2);
});

test('a backup names the registries that share the store, and another is taken when one joins', async (t) => {
  const dataDir = await createTempDir(t);
  const dir = join(dataDir, 'backups');
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  await waitForLog(registry, createdIn(dir));
  const joined = { type: 'put', key: `${REGISTRIES_PREFIX}r2`, value: '', lease: 0n } as const;
  await registry.services.store.commit({ compares: [], steps: [joined] });
  await waitForLog(registry, createdIn(dir), 2);
  await registry.kill();
  const name = readdirSync(dir).toSorted().at(-1);
  assert.deepEqual((await decodeBackup(readFileSync(join(dir, name)), name)).registries, ['r2']);
});

for (const change of [{ drill: true }, { backup: { ...DAILY_BACKUPS, enabled: false } }]) {
  test(`no backup is taken with ${JSON.stringify(change)}`, async (t) => {
    const dataDir = await createTempDir(t);
    const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir, ...change });
    await registry.ready();
    assert.doesNotMatch(await ops(registry, '/metrics'), /xylem_backup_healthy/);
    await registry.kill();
    assert.equal(existsSync(join(dataDir, 'backups')), false);
  });
}

test('a store that is not accepted after a rollback is not backed up', async (t) => {
  const [dataDir, current, copy] = [await createTempDir(t), await createTempDir(t), await createTempDir(t)];
  const start = (storeDir: string) =>
    startRegistryWithCa(t, 'r1', { kind: 'embedded', dataDir: storeDir }, { dataDir, stopAfterRollback: true });
  for (const name of ['ada', 'bob']) {
    const registry = await start(current);
    await adminChannel(t, registry, dataDir).unary(
      AdminService.putUser,
      admin.PutUserRequest.fromPartial({ name }),
      20_000,
    );
    await registry.kill();
    if (name === 'ada') cpSync(current, copy, { recursive: true });
  }
  rmSync(join(dataDir, 'backups'), { recursive: true });
  const rolledBack = await start(copy);
  await eventually(() => rolledBack.services.rollbacks.problems().length > 0);
  // A registry that starts later has had time for its backup.
  await waitForLog(await startRegistryWithCa(t, 'r1', await embedded(t)), /"event":"backup\.created"/);
  await rolledBack.kill();
  assert.equal(existsSync(join(dataDir, 'backups')), false);
});

test('a dir without protection gets nothing and is reported, and the data directory gets the backup', async (t) => {
  const [dataDir, dir] = [await createTempDir(t), await createTempDir(t)];
  const backup = backupConfigSchema.parse({ dir });
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir, backup });
  await Promise.all([waitForLog(registry, /backup\.failed.*backup\.recipients/), registry.ready()]);
  assert.deepEqual(
    registry.services.maintenance.problems().map(({ component }) => component),
    ['backup'],
  );
  await registry.kill();
  assert.deepEqual([readdirSync(dir), await countNewestRoots(join(dataDir, 'backups'))], [[], 1]);
});

test('each recipient can open a scheduled backup', async (t) => {
  const [dir, identities] = [await createTempDir(t), [await generateIdentity(), await generateIdentity()]];
  const recipients = await Promise.all(identities.map(identityToRecipient));
  const backup = backupConfigSchema.parse({ dir, recipients });
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { backup });
  await waitForLog(registry, createdIn(dir));
  await registry.kill();
  for (const identity of identities) {
    const decrypter = new Decrypter();
    decrypter.addIdentity(identity);
    const plain = await decrypter.decrypt(readFileSync(join(dir, readdirSync(dir)[0])));
    assert.equal((await decodeBackup(plain, 'backup')).registry, 'r1');
  }
  for (const [settings, problem] of [
    [{ dir, recipients: identities }, /is a private key/],
    [{ recipients }, /applies to backup\.dir/],
    [{ dir, recipients, unencrypted: true }, /cannot be used with recipients/],
  ] as const)
    assert.match(backupConfigSchema.safeParse(settings).error?.issues[0].message ?? '', problem);
});

test('only directories that are really inside the data directory get unencrypted backups', async (t) => {
  const home = await createTempDir(t);
  for (const name of ['data', 'linked', 'elsewhere']) fs.mkdirSync(join(home, name));
  for (const name of ['data/link', 'linked/backups']) symlinkSync(join(home, 'elsewhere'), join(home, name));
  const recipients = ['age1'];
  for (const [dataDir, dir, protection, expected] of [
    ['data', undefined, {}, 'data/backups'],
    ['data', 'data/mine', {}, 'data/mine'],
    ['data', 'data-2', {}, 'data/backups refused'],
    ['data', 'data/link/new', {}, 'data/backups refused'],
    ['linked', undefined, {}, 'linked/backups.local refused'],
    ['data', 'elsewhere', { unencrypted: true }, 'data/backups elsewhere'],
    ['data', 'elsewhere', { recipients }, 'data/backups elsewhere'],
    ['data', 'data/backups', { recipients }, 'data/backups.local data/backups'],
  ] as const) {
    const settings = { ...DAILY_BACKUPS, ...protection, ...(dir && { dir: join(home, dir) }) };
    const found = (await listDestinations(join(home, dataDir), settings)).map((each) => {
      try {
        assertProtected(each);
        return each.dir.slice(home.length + 1);
      } catch {
        return 'refused';
      }
    });
    assert.equal(found.join(' '), expected);
  }
});

test('a backup leaves the last space on the disk to the store', async (t) => {
  const statfs = t.mock.method(fs.promises, 'statfs', async () => ({ bavail: 30, blocks: 1_000, bsize: 1024 ** 2 }));
  syncBuiltinESMExports();
  t.after(() => {
    statfs.mock.restore();
    syncBuiltinESMExports();
  });
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  await Promise.all([waitForLog(registry, /backup\.failed.*which the store needs/), registry.ready()]);
  await registry.kill();
  assert.deepEqual(readdirSync(join(dataDir, 'backups')), []);
});

test('scheduled backups are private and audited, and only surplus ones of this registry are deleted', async (t) => {
  const dir = await createTempDir(t);
  const foreign = ['notes.txt', 'xylem-r1-b-20200101T000000Z.backup', 'xylem-r2-20200101T000000Z.backup'];
  // Dated by a wrong clock.
  foreign.push('xylem-r1-20990101T000000Z.backup', 'xylem-r1-20990102T000000Z.backup');
  const draft = `xylem-r1-20200102T000000Z.backup.${randomUUID()}.tmp`;
  for (const name of [...foreign, draft, 'xylem-r1-20200101T000000Z.backup']) writeFileSync(join(dir, name), '');
  const store = await embedded(t);
  await (await startRegistryWithCa(t, 'r1', store)).kill();
  const registry = await startRegistryWithCa(t, 'r1', store, {
    backup: { dir, intervalMs: 1_000, keep: 2, unencrypted: true },
  });
  await waitForLog(registry, createdIn(dir), 3);
  await registry.kill();
  const own = readdirSync(dir).filter((name) => !foreign.includes(name));
  assert.deepEqual([own.length, readdirSync(dir).length], [2, 7]);
  for (const name of own) {
    assert.equal(statSync(join(dir, name)).mode & 0o777, 0o600);
    const { records } = await decodeBackup(readFileSync(join(dir, name)), name);
    assert.ok(records.some(({ key }) => key === TRUST_KEY));
  }
  assert.match(registry.lines.join(''), /"kind":"backup\.created","actor":"registry\/r1"/);
});

test('a restart does not repeat a backup that is not due, and a passphrase file encrypts it', async (t) => {
  const [dir, dataDir, store] = [await createTempDir(t), await createTempDir(t), await embedded(t)];
  const passphraseFile = join(await createTempDir(t), 'passphrase');
  writeFileSync(passphraseFile, 'correct horse\n', { mode: 0o600 });
  const backup = { dir, intervalMs: 3_600_000, keep: 7, passphraseFile };
  const first = await startRegistryWithCa(t, 'r1', store, { dataDir, backup });
  await waitForLog(first, createdIn(dir));
  await first.kill();
  const second = await startRegistryWithCa(t, 'r1', store, { dataDir, backup });
  await eventually(async () => /^xylem_backup_last_success\S* [1-9]/m.test(await ops(second, '/metrics')));
  await second.kill();
  assert.doesNotMatch(second.lines.join(''), /backup\.created/);
  const [name = '', ...others] = readdirSync(dir);
  assert.deepEqual([name.endsWith('.age'), isEncrypted(readFileSync(join(dir, name))), others], [true, true, []]);
});

test('a failing backup is reported and retried, and does not fail readiness', async (t) => {
  const dir = join(await createTempDir(t), 'backups');
  writeFileSync(dir, 'a file in place of the directory');
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), {
    backup: { dir, intervalMs: 1_000, keep: 1, unencrypted: true },
  });
  await Promise.all([waitForLog(registry, /backup\.failed/), registry.ready()]);
  assert.match(await ops(registry, '/metrics'), /^xylem_backup_healthy\S* 0$/m);
  assert.equal(await ops(registry, '/readyz'), '200 ok\n');
  rmSync(dir);
  await waitForLog(registry, createdIn(dir), 2);
  assert.match(await ops(registry, '/metrics'), /^xylem_backup_healthy\S* 1$/m);
  await registry.kill();
});
