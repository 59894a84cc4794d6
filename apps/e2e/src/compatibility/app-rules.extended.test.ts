/** Tests app rules with the agents, root proxies and registries of the support window. */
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
import { AGENT_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

for (const release of AGENT_RELEASES)
  test(`an agent of ${release.name} and a root proxy of 0.8 close an app's port to the subjects of its rule`, async (t) => {
    const old = await shippedReleaseCommand(findRelease('0.8'));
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
    deployment.program = await shippedReleaseCommand(release);
    await deployment.joinAgent('old', 'a1', root);
    await deployment.startAgent('old', 'a1', root, { nodes });
    deployment.program = xylemCommand();
    const wait = { timeoutMs: LONG_WAIT_MS, intervalMs: 500, retryErrors: true };
    const connectAll = () => nodes.map(({ name }) => openConnect(root, `${name}.old:80`));
    // Read each socket at once, because it is reset later also if the other attempt has failed.
    const openAll = () =>
      Promise.all(connectAll().map(async (attempt) => ({ end: text(await attempt).catch(String) })));
    const assertClosed = async (opened) => {
      await Promise.all(opened.map(({ end }) => end));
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
