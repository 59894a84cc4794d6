import assert from 'node:assert/strict';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { AuditError, findAuditLogs, openAudit, readAuditLog } from '@xylem/audit';
import type { AuditEntry, AuditKind } from '@xylem/audit';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { loadRegistryConfig } from '../../config.ts';
import { listUnloggedRegistries, UNLOGGED_PREFIX } from '../../store/records/unlogged-record.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { STORES, createTempDir } from '../../testing/world.ts';
import { DefaultAuditLog } from './default-audit-log.ts';

const entry = (kind: AuditKind): AuditEntry => ({ kind, actor: 'user/ada', subject: 'user/bob', outcome: 'done' });

async function openBench(t: TestContext) {
  const [backend, directory] = [await STORES[0].open(t), await createTempDir(t)];
  const file = join(directory, 'registry-r1.audit');
  const openStore = () => openRegistryStore(backend, () => undefined);
  const records = openStore();
  t.after(() => records.close());
  return {
    file,
    async start(putMark?: () => Promise<boolean>) {
      const names = { service: 'registry', instance: 'r1' };
      const log = await openAudit({ ...names, file, isDefault: true, onEntry() {}, onAlarm() {} });
      const deps = { log, file, registry: 'r1', store: openStore(), describeProblem: () => undefined };
      const audit = new DefaultAuditLog({ ...deps, ...(putMark && { putMark }) });
      t.after(() => audit.close());
      await audit.commit(entry('user.put'));
      return audit;
    },
    /** Stores a change as a process that has no audit file. */
    async changeAs(registry: string) {
      const store = openRegistryStore(backend, () => undefined, registry);
      const at = Date.now();
      await eventually(() => Date.now() > at);
      await store.commit({ compares: [], steps: [{ type: 'delete', key: `${AUTHORITY_PREFIX}none` }] });
      const done = Date.now();
      await eventually(() => Date.now() > done);
      store.close();
    },
    /** Writes fail while the file is not in its place. */
    breakLog: () => renameSync(file, join(directory, 'away')),
    repairLog: () => renameSync(join(directory, 'away'), file),
    isStored: async () => (await records.read(`${UNLOGGED_PREFIX}r1`, String)).record !== undefined,
    async listGaps() {
      const [files] = await findAuditLogs([file]);
      return (await readAuditLog(files, { service: 'registry', sinceMs: 0, onEvent() {} })).gaps;
    },
  };
}

test('a minimal configuration has an audit file in the data directory', () => {
  const argv = ['--id=r1', '--store-kind=embedded', '--store-data-dir=/data'];
  const outcome = loadRegistryConfig({ argv, env: {} });
  assert.ok(outcome.kind === 'loaded');
  assert.deepEqual(outcome.config.audit, { required: false, file: '/data/registry-r1.audit', isDefault: true });
});

test('changes go on while the log is unwritable, and the log is complete again once it has caught up', async (t) => {
  const bench = await openBench(t);
  const audit = await bench.start();
  bench.breakLog();
  await audit.commit(entry('user.removed'));
  assert.ok(existsSync(`${bench.file}.incomplete`) && (await bench.isStored()));
  bench.repairLog();
  await eventually(async () => !(await bench.isStored()));
  assert.deepEqual(await bench.listGaps(), []);
  assert.match(readFileSync(bench.file, 'utf8'), /"user\.removed"/);
  assert.doesNotMatch(readFileSync(bench.file, 'utf8'), /log\.dropped/);
});

test('a log that has lost a withdrawal is incomplete, before and after the next start', async (t) => {
  const bench = await openBench(t);
  const audit = await bench.start();
  bench.breakLog();
  await audit.commit(entry('user.removed'));
  await audit.close();
  bench.repairLog();
  assert.match((await bench.listGaps()).join(), /went on while it could not write/);
  await bench.start();
  await eventually(async () => !(await bench.isStored()));
  assert.match(readFileSync(bench.file, 'utf8'), /"log\.dropped"/);
});

test('if only the store can be marked, logins and renewals go on, and other changes are refused', async (t) => {
  const bench = await openBench(t);
  const audit = await bench.start(() => Promise.resolve(false));
  bench.breakLog();
  for (const kind of ['user.removed', 'policy.set', 'identity.revoked'] as const)
    await assert.rejects(audit.commit(entry(kind)), AuditError);
  for (const kind of ['user.login', 'identity.renewed'] as const) await audit.commit(entry(kind));
  await audit.close();
  bench.repairLog();
  await bench.start();
  await eventually(() => readFileSync(bench.file, 'utf8'), /"log\.dropped"/);
});

test('a run without the log, as after a rollback to 0.8, is a gap, and a change by another registry is none', async (t) => {
  for (const registry of ['r1', 'r2']) {
    const bench = await openBench(t);
    const first = await bench.start();
    await first.close();
    await bench.changeAs(registry);
    const second = await bench.start();
    await eventually(() => !existsSync(join(bench.file, '..', 'log-closed-r1')));
    await second.close();
    assert.equal(readFileSync(bench.file, 'utf8').includes('"log.dropped"'), registry === 'r1');
  }
});

test('changes from before the file existed, as by release 0.8, are a gap that ends with the last of them', async (t) => {
  for (const registry of ['r1', 'r2']) {
    const bench = await openBench(t);
    const fromMs = Date.now();
    await bench.changeAs(registry);
    for (let starts = 0; starts < 2; starts++) {
      const audit = await bench.start();
      await audit.settle();
      await eventually(() => registry === 'r2' || readFileSync(bench.file, 'utf8').includes('"log.dropped"'));
      await audit.close();
    }
    const ends = [...readFileSync(bench.file, 'utf8').matchAll(/"log\.dropped".*"untilMs":(\d+)/g)];
    assert.deepEqual(
      ends.map(([, untilMs]) => Number(untilMs) > fromMs),
      registry === 'r1' ? [true] : [],
    );
  }
});

test('a registry whose default log cannot be created refuses nothing', async (t) => {
  const directory = await createTempDir(t);
  writeFileSync(join(directory, 'file'), '');
  const [file, logged] = [join(directory, 'file', 'registry-r1.audit'), [] as string[]];
  const onEntry = ({ kind }: AuditEntry) => void logged.push(kind);
  const log = await openAudit({ service: 'registry', instance: 'r1', file, isDefault: true, onEntry, onAlarm() {} });
  const store = openRegistryStore(await STORES[0].open(t), () => undefined);
  const audit = new DefaultAuditLog({ log, file, registry: 'r1', store, describeProblem: () => undefined });
  t.after(() => audit.close());
  await audit.commit(entry('user.removed'));
  assert.deepEqual([audit.healthy, logged], [false, ['user.removed']]);
  const records = await Array.fromAsync(store.scan(UNLOGGED_PREFIX, ''));
  assert.deepEqual(listUnloggedRegistries(records, Date.now()), ['r1']);
  assert.deepEqual(listUnloggedRegistries(records, Date.now() + 8 * 86_400_000), []);
});
