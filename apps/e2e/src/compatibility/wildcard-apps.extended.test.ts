/** Tests wildcard apps with the agents and root proxies of the support window. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { AGENT_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';

const POLICY = `apps:
  '*.preview.test': { upstream: 'web.old:80', exclusive: true, routes: { /api: 'api.old:80' } }
  wiki.test: web.old:80
rules:
  - { name: previews, allow: [tester], apps: ['*.preview.test', wiki.test] }`;

for (const release of AGENT_RELEASES)
  test(`an agent of ${release.name} follows a rule for a wildcard, which a root proxy of 0.8 does not serve`, async (t) => {
    const server = createServer((_request, response) => response.end('the app'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    const root = await freeAddress();
    const registry = { keys: { root }, env: {} };
    const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
    t.after(() => deployment.close());
    await deployment.startRegistry();
    await deployment.startProxy('new', root);
    deployment.program = await shippedReleaseCommand(findRelease('0.8'));
    const old = (await deployment.startProxy('old')).addresses.public;
    deployment.program = await shippedReleaseCommand(release);
    await deployment.joinAgent('old', 'a1', root);
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const nodes = ['web', 'api'].map((name) => ({ name, port: 80, address }));
    await deployment.startAgent('old', 'a1', root, { nodes });
    const token = readFileSync(join(deployment.userDir, 'access-token'), 'utf8').trim();
    const headers = { 'xylem-authorization': `Bearer ${token}` };
    const isServed = async (proxy: string, host: string, path = '/'): Promise<boolean> =>
      (await (await fetchThrough(proxy, `https://${host}${path}`, { headers })).text()) === 'the app';

    await eventually(() => isServed(root, 'pr-1.preview.test'), LONG_WAIT);
    assert.equal(await isServed(root, 'pr-1.preview.test', '/api'), true);
    await eventually(() => isServed(old, 'wiki.test'), LONG_WAIT);
    for (const host of ['pr-1.preview.test', 'xylem-any.preview.test']) assert.equal(await isServed(old, host), false);
  });
