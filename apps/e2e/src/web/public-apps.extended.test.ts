/** `--public` and `--no-public` on the host of a separate registry: a command makes all of its changes, or none. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';

const POLICY = `admins: [tester]
rules:
  - { name: web, allow: [tester], sites: [berlin], nodes: ['app:80'] }
  - { name: guarded, allow: [tester], sites: [berlin], nodes: ['app:82'], mfa: 1h }
`;
const upstream = createServer((_request, response) => response.end('the app'));
let deployment: JoinedDeployment;
let root: string;

/** Runs `xylem` as the local administrator, without `--root`. */
const run = (line: string) => deployment.xylem([...line.split(' '), ...deployment.adminFlags]);
const administer = async (line: string): Promise<string> => (await deployment.administer(...line.split(' '))).out;
const expectVisit = (host: string, status: number) =>
  eventually(
    async () => (await fetchThrough(root, `https://${host}/`)).status,
    (seen) => seen === status,
  );

before(async () => {
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  root = await freeAddress();
  const registry = { keys: { root }, env: {} };
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  await deployment.startRegistry();
  await deployment.startProxy('p1', root, await writeTrustedCertificate(deployment.directory));
  await deployment.joinAgent('berlin', 'a1', root);
  const address = `127.0.0.1:${(upstream.address() as AddressInfo).port}`;
  const nodes = [{ name: 'app', ports: [80, 81].map((port) => ({ port, address })) }];
  await deployment.startAgent('berlin', 'a1', root, { keys: { nodes } });
});
after(async () => {
  upstream.close();
  await deployment?.close();
});

test('apps add and apps set make an app public and private without --root', async () => {
  await administer('apps add tv.localhost app.berlin:80 --public');
  await expectVisit('tv.localhost', 200);
  await administer('apps set tv.localhost --no-public --title Private');
  await expectVisit('tv.localhost', 401);
  await administer('apps set tv.localhost --public --title Public');
  await expectVisit('tv.localhost', 200);
});

test('an app that no administrator may open is not added, and the remedy adds it', async () => {
  const line = 'apps add radio.localhost app.berlin:81 --public';
  assert.match((await run(line)).err, /add the app with --open-to ADMINISTRATOR/);
  assert.doesNotMatch(await administer('apps ls'), /radio/);
  await administer(`${line} --open-to tester`);
  await expectVisit('radio.localhost', 200);
});

test('apps set changes nothing if one of its changes is refused', async () => {
  await administer('apps add news.localhost app.berlin:80 --public');
  const describe = async (): Promise<unknown> => {
    const { upstream: target, options, keys } = JSON.parse(await administer('apps show news.localhost --json'));
    return { target, options, keys };
  };
  const earlier = await describe();
  for (const [flags, cause] of [
    ['app.berlin:82 --public', /requires a second factor/],
    ['--no-public --protocol http9', /protocol/],
    ['--no-public --disallow nobody', /does not list "nobody"/],
  ] as const) {
    const { status, err } = await run(`apps set news.localhost ${flags}`);
    assert.notEqual(status, 0, flags);
    assert.match(err, cause);
    assert.deepEqual(await describe(), earlier, flags);
  }
});
