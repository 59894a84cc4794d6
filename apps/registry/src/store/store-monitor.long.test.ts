import assert from 'node:assert/strict';
import { test } from 'node:test';
import { etcdctl, raiseNoSpaceAlarm, startEtcd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { renewIdentity } from '@xylem/api';
import { getEnrolmentAddresses, enrol, makeToken } from '../testing/enrolment.ts';
import { waitForLog, ops } from '../testing/observe.ts';
import { startRegistryWithCa, connectToEtcd } from '../testing/world.ts';

test('a NOSPACE alarm shows in /readyz, metrics and log until it is disarmed, also after a restart', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const registry = await startRegistryWithCa(t, 'r1', connectToEtcd(etcd.endpoint));
  await registry.ready();
  const { directory } = await enrol(t, registry, await makeToken(registry));
  await raiseNoSpaceAlarm(etcd);
  await waitForLog(registry, /"event":"store\.unwritable".*"cause":"quota".*etcdctl alarm disarm/);
  const started = await startRegistryWithCa(t, 'r2', connectToEtcd(etcd.endpoint));
  await started.ready();
  for (const each of [registry, started]) {
    assert.match(await ops(each, '/readyz'), /^503 etcd has raised its NOSPACE alarm.*etcdctl defrag/);
    assert.equal(await ops(each, '/readyz?exclude=writes'), '200 ok\n');
    assert.match(
      await ops(each, '/metrics'),
      /^xylem_store_writable\S* 0$[^]*^xylem_store_problem\{cause="quota"\} 1$/m,
    );
  }
  await assert.rejects(makeToken(registry), /store is unavailable/);
  assert.equal((await renewIdentity(directory, getEnrolmentAddresses(registry))).facts.generation, 2);

  await etcdctl(etcd.endpoint, ['alarm', 'disarm']);
  await waitForLog(registry, /"event":"store\.writable"/);
  assert.equal(await ops(registry, '/readyz'), '200 ok\n');
  assert.doesNotMatch(await ops(registry, '/metrics'), /^xylem_store_problem/m);
  assert.equal((await renewIdentity(directory, getEnrolmentAddresses(registry))).facts.generation, 3);
});

test('two registries compact etcd without losing their watches', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const [one, other] = [
    await startRegistryWithCa(t, 'r1', connectToEtcd(etcd.endpoint)),
    await startRegistryWithCa(t, 'r2', connectToEtcd(etcd.endpoint)),
  ];
  const write = (key: string, value: string): Promise<boolean> =>
    one.authority.store.commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] });
  const writer = async (_: unknown, id: number): Promise<void> => {
    for (let n = 0; n < 200; n += 1) await write(`/xylem/load/${id}`, String(n));
  };
  await Promise.all(Array.from({ length: 32 }, writer));
  await Promise.all([one, other].map((registry) => waitForLog(registry, /store\.compacted.*"revision":\d{3}/)));
  assert.match((await etcdctl(etcd.endpoint, ['get', '/xylem/load/0', '--rev=100'])).stderr, /has been compacted/);

  const { mirror } = other.authority.store;
  const seen = new Promise<void>((resolve) => void mirror.onChange(resolve));
  await write('/xylem/authority/v1/after', 'compaction');
  await seen;
  assert.equal(mirror.get('/xylem/authority/v1/after'), 'compaction');
  assert.doesNotMatch([...one.lines, ...other.lines].join(''), /were compacted/);
});

test('doctor says so while etcd refuses to compact', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const store = connectToEtcd(etcd.endpoint);
  let isRefused = true;
  const maintain = () => {
    const real = store.maintain();
    const compact = real.compact.bind(real);
    // Debian's etcd still lets any user compact.
    real.compact = () => (isRefused ? Promise.reject(new Error('etcdserver: permission denied')) : compact());
    return real;
  };
  const registry = await startRegistryWithCa(t, 'r1', { ...store, maintain });
  const warnings = () => registry.services.maintenance.warnings().map(({ detail }) => detail);
  await eventually(() => warnings().length > 0);
  assert.match(warnings().join(), /permission denied; .*only the etcd role root may compact.*store\.compact to false$/);
  isRefused = false;
  await eventually(() => warnings().length === 0);
});
