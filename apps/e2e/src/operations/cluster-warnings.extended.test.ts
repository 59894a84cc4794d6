/** Tests what the shipped alerts and `xylem doctor` say about the members of a cluster of real processes. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine } from '@xylem/e2e-kit/machine';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { Prometheus } from '@xylem/e2e-kit/prometheus';
import { REPOSITORY, Rig, USER } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startEtcdCluster } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const POLLING = { ...LONG_WAIT, retryErrors: true };

test('doctor names a cut in one direction, whichever root proxy it asks', async (t) => {
  const machine = new Machine(t);
  const rig = await Rig.create({ policy: `admins: [${USER}]\nrules: []` });
  t.after(() => rig.close());
  await rig.startRegistry();
  // Nothing listens at the address that p2 advertises.
  const proxies = [await rig.startProxy('p1'), await rig.startProxy('p2', await rig.freeAddress())];
  for (const { addresses } of proxies) {
    const doctor = () => machine.run(['doctor', '--config', rig.clientConfig([addresses.public])]);
    const { input } = await eventually(doctor, /^warn.*p1 cannot reach p2 .*firewall from p1 to/m, LONG_WAIT);
    t.diagnostic(input);
    assert.match(input, /^0 /);
    assert.doesNotMatch(input, /p2 cannot reach/);
  }
});

test('alerts fire for members that die, and not for a root proxy that leaves', async (t) => {
  const etcd = await startEtcdCluster(3);
  const rig = await Rig.create({ etcd: etcd.endpoints });
  t.after(() => rig.close().then(() => Promise.all(etcd.members.map((member) => member.dispose()))));
  await rig.startRegistry();
  const r2 = await rig.startReplica('r2');
  const proxies = await Promise.all([rig.startProxy('p1'), rig.startProxy('p2'), rig.startProxy('p3')]);
  const [, p2, p3] = proxies;
  const registry = ['registry', 'r2'].map(
    (name) => `127.0.0.1:${String(rig.recorder.events(EVENT.serviceStarted, name)[0]?.fields['opsPort'])}`,
  );
  const rules = join(rig.directory, 'alerts.yml');
  const shipped = readFileSync(join(REPOSITORY, 'deploy/observability/alerts/xylem.yml'), 'utf8');
  // Remove the `for` durations so that alerts fire immediately.
  writeFileSync(rules, shipped.replaceAll(/^ +for: .*\n/gm, ''));
  const prometheus = await Prometheus.start(rig, rules, {
    registry,
    proxy: proxies.map(({ addresses }) => addresses.ops),
  });
  const untilMembers = (count: number) =>
    eventually(async () => (await prometheus.query(`xylem_root_proxies == ${count}`)).length === 2, Boolean, POLLING);
  const untilFiring = (expected: RegExp) => {
    const names = async () => [...new Set((await prometheus.alerts()).map((alert) => alert['alertname']))].join();
    return eventually(names, expected, POLLING);
  };
  await untilMembers(3);

  p3.service.kill('SIGKILL');
  await untilFiring(/XylemRootProxyLost/);
  await rig.startProxy('p3');
  await untilMembers(3);
  await p2.service.stop(WAIT_MS);
  await untilMembers(2);
  const missing = () => prometheus.query('xylem_root_proxy_missing');
  await eventually(missing, ({ length }) => length === 0, POLLING);
  await untilFiring(/^$/);

  r2.kill('SIGKILL');
  await etcd.members[2]?.kill();
  await untilFiring(/^(?=.*XylemRegistryDown)(?=.*XylemStoreMemberDown)/);
});

test('a service account scales root proxies out and in, as high-availability.md describes', async (t) => {
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: 'admins: [scaler]\nrules: []',
  });
  t.after(() => deployment.close());
  await deployment.startRegistry();
  const { addresses } = await deployment.startProxy('p1');
  await deployment.administer('service-accounts', 'add', 'scaler');
  const key = await deployment.administer('api-keys', 'add', 'scaler', '--ttl', '90d');
  const [, root] = /"fingerprint": "(\w+)"/.exec((await deployment.administer('ca', 'status', '--json')).out) ?? [];
  const scaler = async (args: readonly string[], input?: string): Promise<string> => {
    const { status, out, err } = await deployment.xylem(args, input);
    assert.equal(status, 0, err);
    return out.trim();
  };
  await scaler(['login', '--root', addresses.public, '--pin', `sha256:${root}`, '--api-key-file', '-'], key.out);
  t.mock.method(deployment, 'token', (...flags: string[]) => scaler(['tokens', 'add', ...flags]));
  const p2 = await deployment.startProxy('p2');
  p2.service.kill('SIGKILL');
  await eventually(() => scaler(['doctor']), /root proxy p2 has no connection/, POLLING);
  await scaler(['identities', 'rm', 'proxy/p2']);
  await eventually(() => scaler(['doctor']), /^(?![^]*\bp2\b)/, POLLING);
  assert.doesNotMatch((await deployment.administer('ca', 'rotate')).out, /p2/);
});
