/** An answer that is gathered from several services covers all that exist, or names the missing ones. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

test('three registries, of which the root proxies know only the first', async (t) => {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, isAudited: true });
  t.after(() => deployment.close());
  await deployment.startRegistry();
  const [p1, p2, p3] = [
    await deployment.startProxy('p1'),
    await deployment.startProxy('p2'),
    await deployment.startProxy('p3'),
  ];
  const path = (name: string) => join(deployment.directory, name);
  const run = async (...args: string[]) => {
    const { status, out, err } = await deployment.xylem(args);
    return `${status} ${out}${err}`;
  };
  const administer = (...args: string[]) => run(...args, ...deployment.adminFlags);
  const ask = (...args: string[]) => run(...args, '--root', p1.addresses.public, '--identity-dir', deployment.adminDir);
  const search = () => ask('audit', '--search', 'made-at', '--require-complete');
  const addReplica = async (id: string) => {
    const [listen, enrol, ops] = [await freeAddress(), await freeAddress(), await freeAddress()];
    writeFileSync(path(`${id}.yaml`), readFileSync(path('r1.yaml')), { mode: 0o600 });
    const addresses = { listen, enrol: { listen: enrol }, ops: { listen: ops } };
    setConfigKeys(path(`${id}.yaml`), { id, dataDir: path(id), audit: { file: path(`${id}.audit`) }, ...addresses });
    const service = deployment.startFromFile(id, 'registry');
    const flags = ['--admin-dir', path(`${id}/admin`), '--registry', listen];
    await eventually(() => run('service-accounts', 'add', `made-at-${id}`, ...flags), /^0 /, LONG_WAIT);
    return service;
  };
  await administer('service-accounts', 'add', 'made-at-r1');
  await addReplica('r2');
  const r3 = await addReplica('r3');
  const found = async () => [...new Set((await search()).match(/^\d+|made-at-r\d/g))].toSorted().join(' ');

  await t.test('a complete search has the events of every registry', async () => {
    assert.equal(await found(), '0 made-at-r1 made-at-r2 made-at-r3');
  });

  await t.test('a running registry that is removed adds itself again', async () => {
    assert.match(await administer('identities', 'rm', 'registry/r2'), /^0 registry\/r2 is no longer expected/);
    await eventually(found, /^0 made-at-r1 made-at-r2 made-at-r3$/, LONG_WAIT);
  });

  await t.test('a registry that is gone is named until it is removed', async () => {
    r3.kill('SIGKILL');
    await eventually(search, /^69 .*registry r3 did not respond.*xylem identities rm registry\/r3/s, LONG_WAIT);
    assert.match(await ask('audit', '--sessions', '--require-complete'), /^0 /);
    await administer('identities', 'rm', 'registry/r3');
    assert.equal(await found(), '0 made-at-r1 made-at-r2');
    assert.match(await administer('identities', 'rm', 'registry/r3'), /^68 .*no such registry/);
    assert.match(await ask('audit', '--search', 'registry.removed'), /removed the registry r3/);
  });

  await t.test('a root proxy that has stopped is missing from files, but not from connections', async () => {
    await p3.service.stop(10_000);
    await eventually(search, /^69 .*root proxy p3 is stopped/s, LONG_WAIT);
    assert.match(await ask('recordings', 'ls'), /^0 .*recordings may be missing: root proxy p3 is stopped/s);
    assert.doesNotMatch(await ask('top', '--json'), /p3/);
    // Its certificate lasts an hour, so it can have no files of a later period.
    const since = (minutes: number) => ['--since', new Date(Date.now() + minutes * 60_000).toISOString()];
    assert.match(await ask('audit', '--require-complete', ...since(30)), /^69 /);
    assert.match(await ask('audit', '--require-complete', ...since(90)), /^0 /);
    assert.doesNotMatch(await ask('recordings', 'ls', ...since(90)), /p3/);
    await administer('identities', 'revoke', 'proxy/p3');
    assert.match(await search(), /^0 /);
  });

  await t.test('a root proxy that is lost is named after its lease has expired, until it is revoked', async () => {
    p2.service.kill('SIGKILL');
    const lost = 'root proxy p2 has no connection to a registry';
    await eventually(search, new RegExp(`^69 .*${lost}`, 's'), LONG_WAIT);
    for (const command of [
      ['recordings', 'ls'],
      ['top', '--json'],
    ])
      assert.match(await ask(...command), new RegExp(`^0 .*${lost}`, 's'));
    // Trying again would not help, so the status stays that of an unknown connection.
    assert.match(await ask('kill', 'ffff'), new RegExp(`^68 .*${lost}`));
    await administer('identities', 'revoke', 'proxy/p2');
    assert.equal(await found(), '0 made-at-r1 made-at-r2');
  });
});
