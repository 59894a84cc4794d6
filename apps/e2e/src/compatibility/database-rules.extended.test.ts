import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { findRelease, releaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { ORDERS, PostgresSite } from '@xylem/databases/e2e/access-site';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `rules:
  - { name: echo, allow: [tester], leaves: ['*'], nodes: [echo] }
  - name: read
    allow: [tester]
    leaves: ['*']
    nodes: ['*']
    databaseRoles: [reader]
  - { name: write, allow: [tester], labels: { env: prod }, databaseRoles: [writer], databases: [shop], mfa: 5m }
  - { name: log, record: [tester], leaves: ['*'], nodes: [orders], parameters: true }
`;

async function createDeployment(t: TestContext, policy: string): Promise<JoinedDeployment> {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy });
  t.after(() => deployment.close());
  return deployment;
}

async function waitForClaim({ recorder }: JoinedDeployment): Promise<void> {
  await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], 120_000);
}

function runAsUser(deployment: JoinedDeployment, root: string, ...args: readonly string[]): Promise<XylemResult> {
  return deployment.xylem([...args, '--root', root, '--identity-dir', deployment.userDir], 'hello');
}

for (const release of ['0.2', '0.3'].map(findRelease)) {
  test(`services of ${release.name} grant nothing for databaseRoles, and keep the other rules`, async (t) => {
    const released = await releaseCommand(release);
    const deployment = await createDeployment(t, 'rules: []');
    const registry = await deployment.startRegistry();
    const set = await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], POLICY);
    assert.equal(set.status, 0, set.err);
    const root = (await deployment.startProxy('p1')).addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    deployment.program = released;
    const oldRoot = (await deployment.startProxy('p2')).addresses.public;
    const nodes = [{ name: 'orders', port: 5_432, address: deployment.echoAddress }];
    await deployment.startAgent('berlin', 'a1', root, { nodes });
    // The current client needs a sealed lane, which 0.2 lacks.
    if (release.name !== '0.2') deployment.program = xylemCommand();
    await waitForClaim(deployment);
    for (const address of [root, oldRoot]) {
      const allowed = await runAsUser(deployment, address, 'connect', 'echo.berlin:7');
      assert.equal(allowed.out, 'hello', allowed.err);
      const refused = await runAsUser(deployment, address, 'connect', 'orders.berlin:5432');
      assert.deepEqual([refused.status, refused.out], [77, ''], refused.err);
    }

    await registry.stop(60_000);
    deployment.program = released;
    await deployment.startRegistry();
    deployment.program = xylemCommand();
    for (const [target, status] of [
      ['echo.berlin:7', 0],
      ['orders.berlin:5432', 77],
    ] as const) {
      const checked = await deployment.xylem(['policy', 'check', 'tester', target, ...deployment.adminFlags]);
      assert.equal(checked.status, status, checked.out + checked.err);
    }
  });
}

test('the current release lists, checks, reports and exports the same rules', async (t) => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const policy = `${POLICY}  - { name: all, allow: [tester], sites: ['*'], nodes: ['*'], publish: [orders.example.com] }\n`;
  const deployment = await createDeployment(t, policy);
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  await deployment.joinAgent('berlin', 'a1', root);
  const passwordFile = join(deployment.directory, 'orders.password');
  writeFileSync(passwordFile, 'a long password for a server that is down', { mode: 0o600 });
  const address = `127.0.0.1:${server.address().port}`;
  const databases = [{ name: 'orders', protocol: 'postgres', address, port: 5_432, user: 'xylem', passwordFile }];
  await deployment.startAgent('berlin', 'a1', root, { keys: { databases } });
  await waitForClaim(deployment);
  const administer = async (...args: readonly string[]): Promise<string> => (await deployment.administer(...args)).out;
  const check = async () => JSON.parse(await administer('policy', 'check', 'tester', 'orders.berlin', '--json'));
  await eventually(async () => (await check()).port === 5_432, LONG_WAIT);

  assert.deepEqual((await check()).databaseRoles, [{ role: 'reader', database: '*' }]);
  assert.match((await runAsUser(deployment, root, 'ls', '--json')).out, /postgres/);
  assert.match(await administer('access', 'report'), /read .* orders\.berlin .* reader +all/);
  const published = await runAsUser(deployment, root, 'publish', 'add', 'orders.berlin:5432');
  assert.match(published.err, /cannot publish orders.berlin:5432: it is a database/);
  deployment.program = ['env', `XYLEM_ROOT=${root}`, `XYLEM_IDENTITY_DIR=${deployment.userDir}`, ...xylemCommand()];
  assert.match((await deployment.xylem(['ssh', 'orders.berlin'])).err, /is a database/);
  deployment.program = xylemCommand();

  const directory = join(deployment.directory, 'exported');
  await administer('export', '--out', directory);
  const file = join(
    directory,
    readdirSync(directory).find((name) => name.startsWith('policy')),
  );
  const exported = readFileSync(file, 'utf8');
  assert.equal(parse(exported).text, policy);
  writeFileSync(file, exported.replace('[reader]', '[analyst]'));
  assert.match(await administer('apply', directory), /database role "analyst" in all databases/);
  assert.deepEqual((await check()).databaseRoles, [{ role: 'analyst', database: '*' }]);
});

test('services of 0.4 grant the same roles under a rule with databaseSessionRole', async (t) => {
  const site = await PostgresSite.start({ rules: [], policyKeys: { admins: ['tester'] } });
  t.after(() => site.close());
  const { joined, proxies } = site.deployment;
  await site.deployment.setRules([
    { ...ORDERS, name: 'write', allow: ['alice'], databaseSessionRole: 'writer', databaseRoles: ['writer'] },
  ]);
  const ask = () => site.run('alice', 'SELECT session_user, current_user, count(*) FROM orders');
  const [, account] = await eventually(ask, /^(alice_\w+)\|writer\|3$/);
  assert.match((await joined.administer('policy', 'get')).out, /databaseSessionRole/);
  await site.kill('berlin/a1');
  joined.program = await releaseCommand(findRelease('0.4'));
  const { databases } = parse(readFileSync(join(joined.directory, 'berlin-a1.yaml'), 'utf8'));
  await joined.startAgent('berlin', 'a1', proxies[0].addresses.public, { keys: { databases } });
  await eventually(ask, /^(alice_\w+)\|\1\|3$/);
  await site.kill('r1', 'SIGTERM');
  await joined.startRegistry();
  assert.match((await joined.administer('policy', 'check', 'alice', 'orders.berlin:5432')).out, /writer/);
  await site.deployment.setRules([]);
  await site.expectDisabled(account);
});
