/** Earlier releases refuse delegated logins and hosts with keys, instead of ignoring their limits. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { xylemCommand } from '@xylem/harness';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const POLLING = { timeoutMs: LONG_WAIT_MS, intervalMs: 200 };
const POLICY = `admins: [tester]
rules: [{ name: all, allow: [tester], leaves: ['*'], nodes: ['*'], publish: ['*.apps.example'] }]`;

for (const release of ['0.3', '0.4'].map(findRelease)) {
  test(`services of ${release.name} refuse a delegated login, and serve no host with keys`, async (t) => {
    const released = await shippedReleaseCommand(release);
    const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
    const app = createServer((_, response) => response.end('the app')).listen(0, '127.0.0.1');
    t.after(() => deployment.close().then(() => app.close()));
    await once(app, 'listening');
    const old = (start) => {
      deployment.program = released;
      return start().finally(() => (deployment.program = xylemCommand()));
    };
    const registry = await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    for (const site of ['berlin', 'tokyo']) await deployment.joinAgent(site, 'a1', root);
    const nodes = [{ name: 'app', port: 80, address: `127.0.0.1:${app.address().port}` }];
    await deployment.startAgent('berlin', 'a1', root, { nodes });
    await old(() => deployment.startAgent('tokyo', 'a1', root));
    const lent = join(deployment.directory, 'lent');
    const run = (line, login = deployment.userDir, at = root) =>
      deployment.xylem([...line.split(' '), '--root', at, '--identity-dir', login], 'hello');
    const reaches = async (site, ...from) => (await run(`connect echo.${site}:7`, ...from)).out === 'hello';
    const serves = async (at, host, key = '') =>
      (await programOutput('curl', [
        '-s',
        '--noproxy',
        '*',
        `-HHost: ${host}.apps.example`,
        `-HXylem-Key: ${key}`,
        at,
      ])) === 'the app';

    await eventually(async () => (await reaches('tokyo')) && reaches('berlin'), POLLING);
    assert.equal((await run(`delegate echo.berlin:7 echo.tokyo:7 --out ${lent}`)).status, 0);
    assert.deepEqual([await reaches('berlin', lent), await reaches('tokyo', lent)], [true, false]);
    const oldRoot = (await old(() => deployment.startProxy('p2'))).addresses.public;
    await eventually(() => reaches('berlin', undefined, oldRoot), POLLING);
    assert.equal(await reaches('berlin', lent, oldRoot), false);
    const { secret } = JSON.parse((await run('publish keyed.apps.example:app.berlin:80 --key hook --json')).out).key;
    await run('publish open.apps.example:app.berlin:80');
    await eventually(async () => (await serves(oldRoot, 'open')) && serves(root, 'keyed', secret), POLLING);
    assert.equal(await serves(oldRoot, 'keyed'), false);

    await registry.stop(60_000);
    const oldRegistry = await old(() => deployment.startRegistry());
    await eventually(async () => !(await serves(root, 'keyed', secret)) && serves(root, 'open'), POLLING);
    assert.deepEqual([await serves(root, 'keyed'), await serves(oldRoot, 'keyed')], [false, false]);
    assert.match((await run('publish new.apps.example:app.berlin:80 --key hook')).err, /too old for keys/);
    assert.match((await run('delegate echo.berlin:7')).err, /too old for delegated logins/);
    for (const line of ['publish ls', 'users ls']) assert.notEqual((await run(line, lent)).status, 0, line);

    await oldRegistry.stop(60_000);
    await deployment.startRegistry();
    await eventually(() => serves(root, 'keyed', secret), POLLING);
  });
}
