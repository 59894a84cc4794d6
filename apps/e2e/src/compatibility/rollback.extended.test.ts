/** Follows "Roll back to 0.3" in docs/reference/earlier-releases.md with a deployment that this release created. */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand, startEtcd } from '@xylem/testkit';
import { Machine } from '@xylem/e2e-kit/machine';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { CompatibilityDeployment } from './site.ts';

const DENIED = 77;
const SERVICES = ['registry', 'root-proxy', 'leaf-agent'] as const;

/** Uses each key and spelling that 0.3 lacks. */
function newPolicy(port: string): string {
  return `admins: [alice]
auditors: [carol]
rules:
  - { name: all, allow: [everyone], sites: [berlin], nodes: ['*'], publish: [${port}], until: 2100-01-31 }
  - { name: vault, deny: [everyone], sites: ['*'], nodes: [vault] }
`;
}

/** Makes the edits of step 2. */
function toOldPolicy(policy: string): string {
  return policy
    .replace(/^auditors:.*\n/m, '')
    .replaceAll('sites:', 'leaves:')
    .replace('2100-01-31', '2100-02-01T00:00:00Z');
}

test('xylem server, its agent and a client go back to 0.3 and forward again', async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const administer = (...args: string[]): Promise<string> => machine.run([...args, '--admin-dir', join(dir, 'admin')]);
  const startServer = () => machine.start(['server', '--dir', dir]);
  const startAgent = () => machine.start(['leaf-agent', '--config', join(machine.home, 'web', 'leaf-agent.yaml')]);
  let server = await machine.server(dir);
  let agent = await machine.agent(dir, 'web');
  const policy = newPolicy('20000');
  assert.match(await administer('policy', 'set', machine.secret('new.yaml', policy)), /^0 /);
  await machine.waitUntilReachable('web');
  assert.match(await administer('backup', '--unencrypted'), /^0 /);
  assert.match(await administer('policy', 'set', machine.secret('old.yaml', toOldPolicy(policy))), /^0 /);

  for (const program of [await shippedReleaseCommand(findRelease('0.3')), xylemCommand()]) {
    machine.program = program;
    await agent.stop();
    agent = startAgent();
    await machine.waitUntilReachable('web');
    await server.stop();
    server = startServer();
    await machine.waitUntilReachable('web');
    assert.match(await machine.logIn(), /^0 /);
    await eventually(() => machine.run(['doctor']), /^0 /, LONG_WAIT);
    assert.match(await administer('policy', 'set', join(machine.home, 'old.yaml')), /^0 /);
    assert.match(await machine.run(['audit', 'verify', join(dir, 'registry.audit')]), /^0 /);
  }
});

test('separate services go back to 0.3 one kind at a time, and withdrawn access stays withdrawn', async (t) => {
  const [release, etcd] = [findRelease('0.3'), await startEtcd()];
  const [old, current] = [await shippedReleaseCommand(release), xylemCommand()];
  const site = await CompatibilityDeployment.create(current, release.format, etcd.endpoint);
  t.after(() => site.close().then(() => etcd.dispose()));
  const port = (await freeAddress()).split(':')[1] ?? '';
  const password = ['--password-file', site.path('password')];
  await site.start('registry');
  site.write('p1.token', await site.administer('tokens', 'add', '--role', 'proxy'));
  await site.start('root-proxy');
  await site.xylem(site.joinAgent('a1'), await site.administer('tokens', 'add', '--leaf', 'berlin'));
  const token = await site.administer('tokens', 'add', '--leaf', 'tokyo');
  await site.administer('policy', 'set', site.write('new.yaml', newPolicy(port)));
  await site.start('leaf-agent');
  const pin = /sha256:[0-9a-f]{64}/.exec(await site.administer('users', 'add', 'alice', ...password))?.[0] ?? '';
  const asBob = ['--identity-dir', site.path('bob'), '--root', site.addresses.public];
  await site.administer('users', 'add', 'bob', ...password);
  await site.xylem([...asBob, 'login', '--user', 'bob', '--pin', pin, ...password]);
  await site.administer('users', 'disable', 'bob');
  await site.xylem(site.login('alice', pin));
  await site.xylem(['publish', `${port}:web.berlin:80`]);
  await site.administer('apply', site.write('carol.yaml', 'kind: User\nname: carol\ngroups: [ops]\n'));

  // The test skips step 2 of the manual (rewriting the policy), to verify that 0.3 still enforces the stored policy.
  for (let upgraded = SERVICES.length; upgraded >= 0; upgraded -= 1) {
    await site.stop();
    for (const [index, service] of SERVICES.entries()) {
      site.program = index < upgraded ? current : old;
      await site.start(service);
    }
    site.program = old;
    assert.equal(await site.xylem(['connect', 'web.berlin:80'], 'same login'), 'same login');
    assert.equal((await site.tryXylem(['connect', 'vault.berlin:80'])).status, DENIED);
    assert.equal((await site.tryXylem([...asBob, 'connect', 'web.berlin:80'])).status, DENIED);
  }
  await eventually(() => text(connect(Number(port), '127.0.0.1').end('echoed')).catch(String), /^echoed$/, LONG_WAIT);
  await site.xylem(site.login('alice', pin));
  await site.xylem(site.joinAgent('t1'), token);
  assert.match(await site.administer('users', 'ls'), /^carol +active +ops/m);
  const refused = await site.tryXylem(['policy', 'set', site.path('new.yaml'), ...site.adminFlags]);
  assert.match(refused.err, /auditors/);
  assert.match(refused.err, /sites/);
  assert.doesNotMatch(await site.administer('policy', 'get'), /auditors:|sites:/);
  await site.administer('policy', 'set', site.write('old.yaml', toOldPolicy(newPolicy(port))));

  await site.stop();
  site.program = current;
  for (const service of SERVICES) await site.start(service);
  assert.equal(await site.xylem(['connect', 'web.berlin:80'], 'forward again'), 'forward again');
  assert.equal((await site.tryXylem([...asBob, 'connect', 'web.berlin:80'])).status, DENIED);
  await site.stop();
  for (const service of SERVICES) await site.xylem(['audit', 'verify', site.path(`${service}.audit`)]);
});
