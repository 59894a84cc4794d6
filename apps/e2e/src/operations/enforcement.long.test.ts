/** A command reports a revocation as done only if it is enforced. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { GrpcChannel } from '@xylem/grpc';
import { DOMAIN, ECHO_PORT, EchoConnection, POLICY } from '@xylem/harness';
import { fileTlsSource } from '@xylem/pki';
import { etcdctl, freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';

test('revocations on a real etcd', async (t) => {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, isAudited: true });
  t.after(() => deployment.close());
  let registry = await deployment.startRegistry();
  const proxy = await deployment.startProxy('p1');
  await deployment.joinAgent('berlin', 'a1', proxy.addresses.public);
  await deployment.startAgent('berlin', 'a1', proxy.addresses.public);
  const path = (name: string) => join(deployment.directory, name);
  writeFileSync(path('allow.yaml'), POLICY);
  writeFileSync(path('deny.yaml'), 'rules: []\n');
  const run = async (...args: string[]) => {
    const { status, out, err } = await deployment.xylem(args);
    return `${status} ${out}${err}`;
  };
  const administer = (...args: string[]) => run(...args, ...deployment.adminFlags);
  const connects = () =>
    EchoConnection.open(proxy.addresses.public, `echo.berlin:${ECHO_PORT}`).then(
      (echo) => echo.end().then(() => true),
      () => false,
    );
  await eventually('the user connects', connects, LONG_WAIT);

  await t.test('a root proxy that hangs is named, also after its lease has expired', async () => {
    proxy.service.kill('SIGSTOP');
    const warning = /^75 .*policy is stored\nwarning: .*may not enforce it yet: p1 /s;
    assert.match(await administer('policy', 'set', path('deny.yaml'), '--timeout-ms', '1500'), warning);
    await eventually(() => administer('doctor'), /root proxy p1 has no connection to a registry/, LONG_WAIT);
    assert.match(await administer('policy', 'set', path('allow.yaml')), warning);
    const other = await deployment.startProxy('p2');
    const login = ['--root', other.addresses.public, '--identity-dir', deployment.adminDir];
    await eventually(() => run('doctor', ...login), /warn +confirmation: .*root proxy p1 /, LONG_WAIT);
    const [ca, cert, key] = ['ca', 'cert', 'key'].map((name) => join(deployment.adminDir, `${name}.pem`));
    const tls = fileTlsSource({ ca, cert, key });
    const channel = new GrpcChannel({ address: other.addresses.public, tls, serverName: DOMAIN });
    t.after(() => tls.close());
    const { control } = await channel.unary(AccessService.getStatus, {}, 10_000).finally(() => channel.close());
    assert.deepEqual([control.problems, control.warnings.entries.length], [[], 1]);
    await other.service.stop(10_000);
    proxy.service.kill('SIGCONT');
    await eventually(async () => !(await administer('doctor')).includes('root proxy p1'), LONG_WAIT);
  });

  await t.test('a registry gets the confirmation of a root proxy that is connected to another one', async () => {
    const [listen, enrol, ops] = [await freeAddress(), await freeAddress(), await freeAddress()];
    writeFileSync(path('r2.yaml'), readFileSync(path('r1.yaml')), { mode: 0o600 });
    const addresses = { listen, enrol: { listen: enrol }, ops: { listen: ops } };
    setConfigKeys(path('r2.yaml'), { id: 'r2', dataDir: path('r2'), audit: {}, ...addresses });
    const second = deployment.startFromFile('r2', 'registry');
    const set = (file: string) =>
      run('policy', 'set', path(file), '--admin-dir', path('r2/admin'), '--registry', listen);
    await eventually(() => set('deny.yaml'), /^0 .*is now active\n$/s, LONG_WAIT);
    assert.equal(await connects(), false);
    await set('allow.yaml');
    await second.stop(5_000);
  });

  await t.test('a held store serves only its administrators, until one accepts the rollback', async () => {
    await administer('identities', 'rm', 'registry/r2');
    // Debian's etcd cannot restore a snapshot with a higher revision, so store the record that this would cause.
    const hold = (nowMs = Date.now()) => {
      const record = { sinceMs: nowMs, detectedAtMs: nowMs, isFromRootProxy: false, repeatsRevisions: false };
      return etcdctl(deployment.storeEndpoint, ['put', '/xylem/authority/v1/rollback', JSON.stringify(record)]);
    };
    writeFileSync(path('admin.yaml'), POLICY.replace('admins: [', 'admins: [tester, '));
    await administer('policy', 'set', path('admin.yaml'));
    await hold();
    await eventually(
      () => administer('doctor'),
      /^1 .*except for the logins of tester, you; run xylem restore/s,
      LONG_WAIT,
    );
    await proxy.service.stop(10_000);
    deployment.startFromFile('p1', 'root-proxy');
    await eventually('the administrator connects', connects, LONG_WAIT);
    assert.match(await administer('policy', 'set', path('deny.yaml')), /^69 .*--accept-rollback --online/s);
    await deployment.logInAgain([proxy.addresses.public]);
    const login = ['--root', proxy.addresses.public, '--identity-dir', deployment.userDir];
    assert.match(await run('restore', '--accept-rollback', '--online', ...login), /^0 accepted the rollback/);

    assert.match(await administer('policy', 'set', path('allow.yaml')), /^0 /);
    await hold();
    await eventually('the member is refused', async () => !(await connects()), LONG_WAIT);
    assert.match(await administer('restore', '--accept-rollback', '--online'), /^0 accepted the rollback/);
    await eventually('the member connects', connects, LONG_WAIT);
  });

  for (const witness of ['the registry', 'only a root proxy']) {
    await t.test(`a rollback that ${witness} knows of stops changes until it is accepted`, async () => {
      await etcdctl(deployment.storeEndpoint, ['snapshot', 'save', path('snapshot.db')]);
      await eventually(() => administer('users', 'disable', 'tester'), /have been closed/, LONG_WAIT);
      await registry.stop(5_000);
      await deployment.restoreStore(path('snapshot.db'));
      // The revision alone no longer shows the rollback.
      for (let count = 0; count < 10; count += 1) await etcdctl(deployment.storeEndpoint, ['put', '/other', 'x']);
      if (witness !== 'the registry') rmSync(path('r1/store-checkpoint'));
      registry = deployment.startFromFile('r1', 'registry');
      await eventually(() => administer('doctor'), /^1 .*the store was rolled back to its state of/s, LONG_WAIT);
      assert.match(await administer('policy', 'set', path('deny.yaml')), /^69 .*xylem restore --accept-rollback/s);
      assert.equal(await connects(), false);

      await registry.stop(5_000);
      const accept = ['restore', '--accept-rollback', '--config', path('r1.yaml')];
      const accepted = await run(...accept);
      assert.match(accepted, /^0 accepted the rollback.*user\/tester: disabled/s);
      assert.doesNotMatch(accepted, /UNDECIDED/);
      assert.match(await run(...accept), /^2 .*has already been restored; start or restart/s);
      registry = await deployment.startRegistry();
      await eventually(() => administer('policy', 'set', path('allow.yaml')), /is now active\n$/, LONG_WAIT);
      assert.equal(await connects(), false);
      assert.match(await administer('doctor'), /^0 /);
      await administer('users', 'enable', 'tester');
      await deployment.logInAgain([proxy.addresses.public]);
      await eventually('the user connects', connects, LONG_WAIT);
    });
  }
});
