/** Tests app rules and exclusive apps with the agents, root proxies and registries of earlier releases. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { openConnect, xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const SITES = ['new', 'old'];
const NODES = ['plain', 'granted', 'denied', 'factor', 'exclusive'];
const hostsOf = (node) => SITES.map((site) => `${node}.${site}.test`);
const POLICY = {
  admins: ['tester'],
  apps: Object.fromEntries(
    NODES.flatMap((node) =>
      SITES.map((site) => [
        `${node}.${site}.test`,
        { upstream: `${node}.${site}:80`, exclusive: node === 'exclusive' },
      ]),
    ),
  ),
  rules: [
    { name: 'ports', allow: ['tester'], sites: ['*'], nodes: NODES.filter((node) => node !== 'granted') },
    { name: 'granted', allow: ['tester'], apps: hostsOf('granted') },
    { name: 'denied', deny: ['tester'], apps: hostsOf('denied') },
    { name: 'factor', allow: ['tester'], apps: hostsOf('factor'), mfa: '1h' },
  ],
};

test('with components of 0.6, an app rule grants no port', async (t) => {
  const programs = { new: xylemCommand(), old: await shippedReleaseCommand(findRelease('0.6')) };
  const registry = { keys: { root: await freeAddress() }, env: {} };
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: 'rules: []',
    registry,
  });
  t.after(() => deployment.close());
  const [nodes, roots] = [[], {}];
  for (const name of NODES) {
    const server = createServer((_, response) => response.end(name));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    nodes.push({ name, port: 80, address: `127.0.0.1:${server.address().port}` });
  }
  let running = await deployment.startRegistry();
  await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], JSON.stringify(POLICY));
  for (const [name, program] of Object.entries(programs)) {
    deployment.program = program;
    roots[name] = (await deployment.startProxy(name)).addresses.public;
    await deployment.joinAgent(name, 'a1', roots[name]);
    await deployment.startAgent(name, 'a1', roots[name], { nodes });
  }
  const token = `-HXylem-Authorization: Bearer ${readFileSync(join(deployment.userDir, 'access-token'), 'utf8').trim()}`;
  const list = async (open) =>
    (
      await Promise.all(
        NODES.map((node) =>
          open(node).then(
            () => node,
            () => [],
          ),
        ),
      )
    )
      .flat()
      .join();
  const check = async (isRegistryNew) => {
    for (const [proxy, site] of SITES.flatMap((each) => SITES.map((other) => [each, other]))) {
      const observe = async () => {
        const ports = await list(async (node) => (await openConnect(roots[proxy], `${node}.${site}:80`)).destroy());
        const apps = await list(async (node) => {
          const args = ['-sSk', '--noproxy', '*', token, `-HHost: ${node}.${site}.test`, `https://${roots[proxy]}`];
          assert.equal(await programOutput('curl', args), node);
        });
        assert.doesNotMatch(ports, /granted|exclusive/);
        assert.doesNotMatch(apps, /denied|factor/);
        return `${proxy} root proxy, ${site} agent: ports ${ports}; apps ${apps}`;
      };
      const apps = isRegistryNew && proxy === 'new' && site === 'new' ? 'plain,granted,exclusive' : 'plain';
      await eventually(observe, new RegExp(`ports ${isRegistryNew ? 'plain' : 'plain,denied,factor'}; apps ${apps}$`), {
        timeoutMs: LONG_WAIT_MS,
        intervalMs: 1_000,
      });
    }
  };
  await check(true);
  deployment.program = programs.new;
  const show = async () => (await deployment.administer('apps', 'show', 'granted.old.test')).out;
  await eventually(show, /old\/a1 .* older than 0\.7/);
  for (const name of ['old', 'new']) {
    await running.stop(20_000);
    deployment.program = programs[name];
    running = await deployment.startRegistry();
    await check(name === 'new');
  }
});

for (const release of ['0.7', '0.8'])
  test(`an agent and a root proxy of ${release} close an app's port to the subjects of its rule`, async (t) => {
    const old = await shippedReleaseCommand(findRelease(release));
    const rules = [{ name: 'ports', allow: ['tester'], sites: ['*'], nodes: ['*'] }];
    const apps = { 'a.test': 'web.old:80', 'b.test': { upstream: 'web.old:80', plainIdentityHeaders: true } };
    const restricting = [...rules, { name: 'denied', deny: ['tester'], apps: ['a.test'] }];
    const registry = { keys: { root: await freeAddress() }, env: {} };
    const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: 'rules: []', registry });
    t.after(() => deployment.close());
    const server = createServer({ requestTimeout: 0, headersTimeout: 0 }, ({ headers }, response) =>
      response.end(headers['xylem-user']),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    const nodes = ['web', 'twin'].map((name) => ({ name, port: 80, address: `127.0.0.1:${server.address().port}` }));
    const setRules = (each) =>
      deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], JSON.stringify({ apps, rules: each }));
    let running = await deployment.startRegistry();
    await setRules(rules);
    deployment.program = old;
    const root = (await deployment.startProxy('old')).addresses.public;
    await deployment.joinAgent('old', 'a1', root);
    await deployment.startAgent('old', 'a1', root, { nodes });
    deployment.program = xylemCommand();
    const wait = { timeoutMs: LONG_WAIT_MS, intervalMs: 500, retryErrors: true };
    const connectAll = () => nodes.map(({ name }) => openConnect(root, `${name}.old:80`));
    const openAll = async () => (await Promise.all(connectAll())).map((socket) => text(socket).catch(String));
    const assertClosed = async (ends) => {
      await Promise.all(ends);
      await Promise.all(connectAll().map((attempt) => assert.rejects(attempt, /403/)));
    };
    const before = await eventually(openAll, wait);
    await setRules(restricting);
    await assertClosed(before);
    const token = readFileSync(join(deployment.userDir, 'access-token'), 'utf8').trim();
    const curl = ['-sSkf', '--noproxy', '*', `-HXylem-Authorization: Bearer ${token}`, `https://${root}`];
    assert.equal(await programOutput('curl', [...curl, '-HHost: b.test']), 'tester');
    await assert.rejects(programOutput('curl', [...curl, '-HHost: a.test']), /403/);

    // The upgrade of the registry alone closes the port, without a change to the policy.
    const restart = async (program) => {
      await running.stop(20_000);
      deployment.program = program;
      running = await deployment.startRegistry();
    };
    await restart(old);
    const underOld = await eventually(openAll, wait);
    await restart(xylemCommand());
    await assertClosed(underOld);
  });
