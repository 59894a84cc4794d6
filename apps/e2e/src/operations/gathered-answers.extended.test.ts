/** An answer that is gathered from several services covers all that exist, or names the missing ones. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { etcdctl, freeAddress } from '@xylem/testkit';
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
  const search = () => ask('audit', '--search', 'made-at');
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

  await t.test('an export has all of 130 sessions, unless a limit is asked for', async () => {
    const event = { service: 'root-proxy', instance: 'p1', actor: 'user/alice', subject: 'web.berlin:22' };
    const lines = Array.from({ length: 130 }, (_, index) => {
      const time = new Date(Date.now() - 200_000 + index * 1_000).toISOString();
      return `${JSON.stringify({ time, ...event, kind: 'dial.allowed', outcome: 'done', details: { connection: `c${index}` } })}\n`;
    });
    writeFileSync(path('p1.audit.1772452800000'), lines.join(''));
    const count = async (...flags: string[]) => {
      const output = await ask('audit', '--sessions', '--user', 'alice', ...flags);
      return [output.split(' ')[0], output.match(/web\.berlin/g)?.length];
    };
    for (const flags of [['--csv'], ['--json'], []]) assert.deepEqual(await count(...flags), ['0', 130]);
    assert.deepEqual(await count('--csv', '--limit', '7'), ['0', 7]);
  });

  await t.test('a running registry that is removed adds itself again', async () => {
    assert.match(await administer('identities', 'rm', 'registry/r2'), /^0 registry\/r2 is no longer expected/);
    await eventually(found, /^0 made-at-r1 made-at-r2 made-at-r3$/, LONG_WAIT);
  });

  await t.test('a registry that is gone is named until it is removed', async () => {
    r3.kill('SIGKILL');
    await eventually(search, /^69 .*registry r3 did not respond.*xylem identities rm registry\/r3/s, LONG_WAIT);
    assert.match(await ask('audit', '--sessions', '--require-complete'), /^0 /);
    const replaced = Array.from({ length: 60 }, (_, index) => `old-${index}`);
    const address = await freeAddress();
    for (const id of replaced)
      await etcdctl(deployment.storeEndpoint, [
        'put',
        `/xylem/authority/v1/registries/${id}`,
        JSON.stringify({ id, address, hasHeartbeat: true }),
      ]);
    const remedy = new RegExp(
      `^0 .*warn +membership: .*61 registries are not running.*xylem (identities rm .*?r3)`,
      's',
    );
    const [, command] = remedy.exec(await eventually(() => administer('doctor'), remedy, LONG_WAIT));
    assert.equal((await search()).match(/registry \S+ did not respond/g).length, 61);
    assert.match(await administer('identities', 'rm', ...replaced.map((id) => `registry/${id}`)), /^0 /);
    assert.equal(command.match(/registry\//g).length, 61);
    // Its last heartbeat shows that it has no later events.
    assert.match(await ask('audit', '--since', new Date().toISOString()), /^0 /);
    assert.match(await ask('audit', '--limit', '1'), /^0 /);
    assert.match(await search(), /^69 /);
    await administer('identities', 'rm', 'registry/r3');
    assert.doesNotMatch(await administer('doctor'), /not running/);
    assert.equal(await found(), '0 made-at-r1 made-at-r2');
    assert.match(await administer('identities', 'rm', 'registry/r3'), /^68 .*no such registry/);
    assert.match(await ask('audit', '--search', 'registry.removed'), /removed the registry r3/);
  });

  await t.test('a root proxy that has stopped is missing from files, but not from connections', async () => {
    await p3.service.stop(10_000);
    await eventually(search, /^69 .*root proxy p3 is stopped/s, LONG_WAIT);
    assert.match(await ask('recordings', 'ls'), /^75 .*recordings may be missing: root proxy p3 is stopped/s);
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
    for (const [status, ...command] of [
      [69, 'audit', '--csv'],
      [75, 'recordings', 'ls'],
      [69, 'top', '--json'],
      [69, 'api', '/v1/connections'],
    ]) {
      assert.match(await ask(...command), new RegExp(`^${status} .*${lost}`, 's'));
      assert.match(await ask(...command, '--allow-partial'), new RegExp(`^0 .*${lost}`, 's'));
    }
    const unconfirmed = 'the change is stored, but .* p2 .*xylem identities revoke proxy/p2';
    await administer('users', 'add', 'bob', '--no-password');
    writeFileSync(path('carol.yaml'), '{ kind: User, name: carol }');
    for (const command of [
      ['users', 'disable', 'bob'],
      ['api', 'DELETE', '/v1/users/bob'],
      ['apply', '--yes', path('carol.yaml')],
    ])
      assert.match(await administer(...command), new RegExp(`^75 .*${unconfirmed}`, 's'));
    assert.match(await administer('users', 'add', 'bob', '--no-password'), new RegExp(`^0 .*${unconfirmed}`, 's'));
    assert.match(await administer('users', 'disable', 'carol', '--allow-partial'), /^0 user carol disabled/);
    // Trying again would not help, so the status stays that of an unknown connection.
    assert.match(await ask('kill', 'ffff'), new RegExp(`^68 .*${lost}`));
    assert.match(await administer('identities', 'revoke', 'proxy/p2'), /^0 /);
    assert.match(await administer('users', 'rm', 'carol', '--yes'), /^0 /);
    assert.equal(await found(), '0 made-at-r1 made-at-r2');
  });
});
