/** Tests what a registry and a root proxy of 0.8 do with wildcard apps, routes, `sharing` and expiring publications. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { openConnect, xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const WAIT = { timeoutMs: LONG_WAIT_MS, intervalMs: 500, retryErrors: true };
const POLICY = `# Later syntax.
admins: [tester]
apps:
  '*.preview.test': ingress.berlin:80
  wiki.preview.test: ingress.berlin:80
  shop.test:
    upstream: front.berlin:80
    routes: { /api: api.berlin:80 }
    exclusive: true
sharing:
  - { allow: [everyone], domain: share.test }
rules:
  - { name: ports, allow: [tester], sites: ['*'], nodes: ['*'], publish: [1024-65535] }
  - { name: previews, deny: [tester], apps: ['*.preview.test'] }
`;

async function deploy(t) {
  const old = await shippedReleaseCommand(findRelease('0.8'));
  const registry = { keys: { root: await freeAddress() }, env: {} };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: 'rules: []', registry });
  t.after(() => deployment.close());
  const startNode = async (name) => {
    const server = createServer({ requestTimeout: 0, headersTimeout: 0 }, ({ url }, response) => response.end(url));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    return { name, port: 80, address: `127.0.0.1:${server.address().port}` };
  };
  const nodes = await Promise.all(['ingress', 'front', 'api'].map(startNode));
  let running = await deployment.startRegistry();
  assert.equal((await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], POLICY)).status, 0);
  const restart = async (program) => {
    await running.stop(20_000);
    deployment.program = program;
    running = await deployment.startRegistry();
  };
  const startSite = async (program) => {
    deployment.program = program;
    const root = (await deployment.startProxy('p1')).addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root, { nodes });
    return root;
  };
  return { deployment, old, restart, startSite, stopRegistry: () => running.stop(20_000) };
}

test('0.8 reads the policy, keeps closed what it cannot enforce, and loses nothing', async (t) => {
  const { deployment, old, restart, startSite } = await deploy(t);
  await restart(old);
  const root = await startSite(old);
  const token = readFileSync(join(deployment.userDir, 'access-token'), 'utf8').trim();
  const curl = ['-sSkf', '--noproxy', '*', `-HXylem-Authorization: Bearer ${token}`, `https://${root}/api/x`];
  const get = (host) => programOutput('curl', [...curl, `-HHost: ${host}`]);
  const assertClosed = async () => {
    assert.equal(await eventually(() => get('wiki.preview.test'), WAIT), '/api/x');
    (await eventually(() => openConnect(root, 'echo.berlin:7'), WAIT)).destroy();
    for (const node of ['ingress', 'front', 'api']) await assert.rejects(openConnect(root, `${node}.berlin:80`), /403/);
    const standIns = ['any.preview.test', 'port-1'].map((name) => `${name}.needs-xylem-0-9.invalid`);
    for (const host of ['shop.test', ...standIns]) await assert.rejects(get(host), /403/, host);
    assert.notEqual(await get('pr-1.preview.test').catch(String), '/api/x');
  };
  const show = async (...flags) =>
    (await deployment.administer('policy', 'get', ...flags)).out.replace(/^# xylem policy version.*\n/, '');
  await assertClosed();
  await restart(xylemCommand());
  assert.equal(await show(), POLICY);

  await restart(old);
  await deployment.administer('apps', 'add', 'new.test', 'echo.berlin:7');
  await restart(xylemCommand());
  await assertClosed();
  assert.match(await show(), /new\.test/);
  assert.equal(await show('--version-number', '2'), POLICY);
});

test('a publication made with --for ends, also without a registry, and 0.8 never serves it', async (t) => {
  const { deployment, old, restart, startSite, stopRegistry } = await deploy(t);
  const root = await startSite(xylemCommand());
  const run = async (...args) => {
    const { status, out, err } = await deployment.xylem([
      ...args,
      '--root',
      root,
      '--identity-dir',
      deployment.userDir,
    ]);
    assert.equal(status, 0, err);
    return out;
  };
  const port = Number((await freeAddress()).split(':')[1]);
  const open = async () => {
    const socket = connect(port, '127.0.0.1');
    socket.write('hello');
    assert.equal(String(await once(socket, 'data')), 'hello');
    return socket.on('error', () => undefined).resume();
  };
  const publish = async (duration) =>
    /until (\S+)/.exec(await run('publish', `${port}:echo.berlin:7`, '--for', duration))[1];
  const assertEnds = async (socket, until) => {
    await eventually(() => socket.destroyed, WAIT);
    assert.ok(Date.now() >= Date.parse(until), 'the connection closed early');
    await assert.rejects(open(), /ECONNREFUSED/);
  };
  const until = await publish('2h');
  assert.match(await run('publish', 'ls'), new RegExp(`UNTIL\\n.*${until}`));
  assert.match((await deployment.administer('export')).out, new RegExp(`until: ${until}`));
  assert.match(await run('access', 'report', '--json'), new RegExp(until.slice(0, -1)));
  await assertEnds(await eventually(open, WAIT), await publish('2s'));
  assert.equal(await run('publish', 'ls'), 'nothing is published\n');
  await eventually(async () => assert.match(await run('audit', '--json'), /"actor": ?"expiry"/) ?? true, WAIT);

  const next = await publish('10s');
  const socket = await eventually(open, WAIT);
  await stopRegistry();
  await assertEnds(socket, next);

  await restart(xylemCommand());
  await eventually(() => publish('2h'), WAIT);
  await restart(old);
  assert.equal(await eventually(() => run('publish', 'ls'), WAIT), 'nothing is published\n');
  await restart(xylemCommand());
  (await eventually(open, WAIT)).destroy();
});
