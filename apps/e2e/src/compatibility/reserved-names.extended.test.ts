/** Upgrades a deployment of 0.8 whose names resemble those of wildcards, routes and shares. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { openConnect, xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';

const SITE = 'xylem-share-lab';
const RESERVED = ['xylem-any.preview.test', 'xylem-route-0123abcd.secret.test'];
const POLICY = `apps:
  ${RESERVED[0]}: { upstream: 'web.${SITE}:80', exclusive: true }
  ${RESERVED[1]}: web.${SITE}:80
  secret.test: web.${SITE}:80
  wiki.test: web.${SITE}:80
rules:
  - { name: apps, allow: [tester], apps: [wiki.test, ${RESERVED.join(', ')}] }
  - { name: echo, allow: [tester], sites: ['*'], nodes: [echo] }
`;

test('no name of 0.8 gains access by the upgrade, and a site keeps working', async (t) => {
  const server = createServer((_request, response) => response.end('the app'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const root = await freeAddress();
  const registry = { keys: { root }, env: {} };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  t.after(() => deployment.close());
  deployment.program = await shippedReleaseCommand(findRelease('0.8'));
  const oldRegistry = await deployment.startRegistry();
  await deployment.joinAgent(SITE, 'a1', deployment.enrol);
  deployment.program = xylemCommand();
  await deployment.startProxy('p1', root);
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await deployment.startAgent(SITE, 'a1', root, { nodes: [{ name: 'web', port: 80, address }] });
  const token = readFileSync(join(deployment.userDir, 'access-token'), 'utf8').trim();
  const headers = { 'xylem-authorization': `Bearer ${token}` };
  const isServed = async (host: string): Promise<boolean> =>
    (await (await fetchThrough(root, `https://${host}/`, { headers })).text()) === 'the app';
  const assertNoGain = async (): Promise<void> => {
    await eventually(() => isServed('wiki.test'), LONG_WAIT);
    (await openConnect(root, `echo.${SITE}:7`)).destroy();
    for (const host of ['pr-1.preview.test', 'secret.test', ...RESERVED])
      assert.equal(await isServed(host), false, host);
  };

  await assertNoGain();
  await oldRegistry.stop(20_000);
  await deployment.startRegistry();
  const refused = await deployment.xylem(['apps', 'add', 'new.test', `web.${SITE}:80`, ...deployment.adminFlags]);
  assert.match(refused.err, /is reserved for Xylem itself/);
  await assertNoGain();

  const renamed = (await deployment.administer('policy', 'get')).out.replaceAll(/xylem-(?=any|route)/g, '');
  assert.equal((await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], renamed)).status, 0);
  await eventually(() => isServed('any.preview.test'), LONG_WAIT);
});
