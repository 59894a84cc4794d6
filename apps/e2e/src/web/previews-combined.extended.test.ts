/** Wildcard apps, routes and shares together with files, restores, site proxies, pins and earlier agents. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { RequestListener } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { AGENT_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { xylemCommand } from '@xylem/harness';
import { freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { parse, stringify } from 'yaml';
import { fetchThrough } from '../openid/relying-party.ts';
import { SharingSite } from './sharing-site.ts';

const SHARING = 'sharing:\n  - { allow: [everyone], domain: share.localhost, ways: [users, key] }\n';
const OLD_APPS = AGENT_RELEASES.map(
  (_, index) => `  '*.old${index}.test': { upstream: 'web.old${index}:80', routes: { /api: 'api.old${index}:80' } }\n`,
);
const OLD_KEYS = AGENT_RELEASES.map((_, index) => `'*.old${index}.test'`).join(', ');
const POLICY = `admins: [tester]
apps:
  '*.preview.test': { upstream: 'web.home:80', routes: { /api: 'api.home:80' } }
  '*.secure.test': https://tls.home:443
${OLD_APPS.join('')}${SHARING}rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: ['*.hooks.test'] }
  - { name: recorded, record: [everyone], labels: { env: prod } }
  - { name: not-bob, deny: [bob], apps: [${OLD_KEYS}] }
`;

test('wildcards, routes and shares in one deployment', async (t) => {
  const site = await SharingSite.start(POLICY);
  t.after(() => site.close());
  const { deployment } = site;
  const root = site.proxies[0]?.addresses.public ?? '';
  const path = (...names: string[]): string => join(deployment.directory, ...names);
  const createKeys = async (): Promise<object> => {
    const { cert, key } = await writeTrustedCertificate(deployment.directory, ['*.secure.test']);
    return { cert: readFileSync(cert), key: readFileSync(key) };
  };
  const answer =
    (name: string): RequestListener =>
    (_request, response) =>
      response.setHeader('connection', 'close').end(name);
  const tls = createHttpsServer(await createKeys(), answer('tls'));
  const servers = { web: createServer(answer('web')), api: createServer(answer('api')), tls };
  const nodes = await Promise.all(
    Object.entries(servers).map(async ([name, server]) => {
      await once(server.listen(0, '127.0.0.1'), 'listening');
      t.after(() => server.close());
      return { name, port: server === tls ? 443 : 80, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
    }),
  );
  const localPort = nodes[0]?.address.split(':')[1];
  const startAgent = async (leaf: string): Promise<void> => {
    await deployment.joinAgent(leaf, 'a1', root);
    await deployment.startAgent(leaf, 'a1', root, { nodes });
  };
  const get = async (url: string, user = 'tester', proxy = root): Promise<string> => {
    const headers = { 'xylem-authorization': `Bearer ${readFileSync(path(user, 'access-token'), 'utf8').trim()}` };
    const response = await fetchThrough(proxy, `https://${url}`, { headers });
    return `${response.status} ${await response.text()}`;
  };
  await startAgent('home');
  const logInBob = await site.addUser('bob');
  await eventually(() => get('pr-1.preview.test/api'), /^200 api/, LONG_WAIT);

  await t.test("a deny rule for a wildcard closes an earlier agent's ports to its subjects only", async () => {
    for (const [index, release] of AGENT_RELEASES.entries()) {
      deployment.program = await shippedReleaseCommand(release);
      await startAgent(`old${index}`).finally(() => (deployment.program = xylemCommand()));
      for (const node of ['web', 'api']) {
        await eventually(() => get(`pr-1.old${index}.test/${node}`), RegExp(`^200 ${node}`), LONG_WAIT);
        assert.match(await get(`pr-1.old${index}.test/${node}`, 'bob'), /^403 /);
        assert.equal((await site.xylem(`connect ${node}.old${index}:80`, 'bob')).status, 77);
      }
    }
  });

  await t.test('all names of a wildcard have one pin', async () => {
    assert.equal(await get('a.secure.test/'), '200 tls');
    tls.setSecureContext(await createKeys());
    assert.match(await get('b.secure.test/'), /^502 .*certificate has changed/);
  });

  await t.test('a site proxy serves a wildcard and its route', async () => {
    const token = await deployment.token('--role', 'proxy', '--site', 'home');
    await deployment.xylem(['join', '--name', 'attic', '--dir', path('attic'), '--no-start'], token);
    copyFileSync(path('attic', 'root-proxy.yaml'), path('attic.yaml'));
    const listen = await freeAddress();
    const edited = parse(readFileSync(path('attic.yaml'), 'utf8'));
    writeFileSync(
      path('attic.yaml'),
      stringify({ ...edited, listen, siteProxy: { ...edited.siteProxy, advertise: listen } }),
    );
    const attic = deployment.startFromFile('attic', 'root-proxy');
    await eventually(async () => (await site.xylem('status')).out, /attic.*is used by a1/, LONG_WAIT);
    for (const node of ['web', 'api'])
      assert.equal(await get(`pr-1.preview.test/${node}`, 'bob', listen), `200 ${node}`);
    assert.match(await get('b.secure.test/', 'bob', listen), /^502 /);
    await attic.stop(20_000);
  });

  await t.test("a share's key survives a new login, and is not that of another profile", async () => {
    const first = await site.share(`${localPort} --key`, 'bob');
    assert.doesNotMatch(first.output, /blocks this share/);
    await site.xylem('logout', 'bob');
    await first.ended;
    await logInBob();
    const [again, other] = [await site.share(`${localPort} --key`, 'bob'), await site.share(`${localPort} --key`)];
    assert.deepEqual([again.key === first.key, other.key === first.key], [true, false]);
    assert.equal(await get(`${again.host}/`, 'bob'), '200 web');
  });

  await t.test('an export applies without a change, also with --prune', async () => {
    assert.equal((await site.xylem('publish a.hooks.test:web.home:80 --for 2h')).status, 0);
    const { out } = await deployment.administer('export');
    writeFileSync(path('exported.yaml'), out);
    for (const flags of [[], ['--prune']]) {
      await deployment.administer('apply', path('exported.yaml'), ...flags);
      assert.equal((await deployment.administer('export')).out, out);
    }
    assert.equal(await get('pr-1.preview.test/api'), '200 api');
    assert.match((await site.xylem('share ls')).out, /bob/);
  });

  await t.test('a restore replays the removal of a route and of sharing, and a shortened publication', async () => {
    await deployment.administer('backup', '--unencrypted', path('backup'));
    const later = POLICY.replace(", routes: { /api: 'api.home:80' }", '').replace(
      '[everyone], domain',
      '[tester], domain',
    );
    await site.setPolicy(later);
    assert.equal((await site.xylem('publish a.hooks.test:web.home:80 --for 30m')).status, 0);
    await deployment.services[0]?.stop(20_000);
    const restored = await deployment.xylem(['restore', '--config', path('r1.yaml'), '--force', path('backup')]);
    assert.equal(restored.status, 0, restored.err);
    await deployment.startRegistry();
    assert.ok((await deployment.administer('policy', 'get')).out.endsWith(later));
    assert.doesNotMatch((await deployment.administer('export')).out, /a\.hooks\.test/);
    await eventually(() => get('pr-1.preview.test/api'), /^200 web/, LONG_WAIT);
    await eventually(async () => (await site.xylem('share ls')).out, /tester/, LONG_WAIT);
    assert.doesNotMatch((await site.xylem('share ls')).out, /bob/);
  });
});
