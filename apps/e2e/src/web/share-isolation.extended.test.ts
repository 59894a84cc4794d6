/** Tests what a share opens and what it does not, at real root proxies. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { after, before, test } from 'node:test';
import { connect } from 'node:tls';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { readTrustedCa, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { openConnect, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import { WebSocket, WebSocketServer } from 'ws';
import { SharingSite } from './sharing-site.ts';
import type { RunningShare } from './sharing-site.ts';

const SHARING = `admins: [tester]
cutOpenConnections: false
sharing:
  - { allow: [everyone], domain: share.localhost, ways: [users, key, public] }
`;
const POLICY = `${SHARING}rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: ['*.pub.localhost'] }
`;
/** Longer than root proxies wait before they report an agent's arrival or departure to a registry. */
const INVENTORY_REPORT_MS = 6_000;
const FORWARDED = ['host', 'origin', 'x-forwarded-host', 'x-forwarded-proto', 'xylem-user', 'xylem-key'];

let requestCount = 0;
const server = createServer(({ headers }, response) => {
  requestCount += 1;
  response.end(FORWARDED.map((name) => headers[name] ?? '-').join(' '));
});
new WebSocketServer({ server }).on('connection', (socket) =>
  socket.on('error', () => undefined).on('message', (data) => socket.send(data)),
);
let site: SharingSite;
let port: number;

before(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  ({ port } = server.address() as AddressInfo);
  site = await SharingSite.start(POLICY, 2);
  for (const user of ['bob', 'eve']) await site.addUser(user);
});
after(async () => {
  await site?.close();
  server.close().closeAllConnections();
});

const getRoot = (): string => site.proxies.at(-1)?.addresses.public ?? '';
const readToken = (user: string): string =>
  readFileSync(join(site.deployment.directory, user, 'access-token'), 'utf8').trim();
const signedIn = (user: string) => ({ 'xylem-authorization': `Bearer ${readToken(user)}` });

/** Returns the site of the share that attached last. */
function findLatestSite(): string {
  return String(site.deployment.recorder.events(EVENT.tunnelAttached).at(-1)?.fields['leaf']);
}

async function stop({ child, ended }: RunningShare): Promise<void> {
  child.kill('SIGTERM');
  await ended;
}

async function openWebSocket(host: string, headers: Readonly<Record<string, string>>): Promise<WebSocket> {
  const options = { headers: { host, ...headers }, servername: host, ca: await readTrustedCa() };
  const socket = new WebSocket(`wss://${getRoot()}/live`, options);
  await once(socket, 'open');
  socket.send('hello');
  assert.equal(String((await once(socket, 'message'))[0]), 'hello');
  return socket.on('error', () => undefined);
}

test('admits its owner, its audience and its key, and the server sees a local request', async () => {
  const share = await site.share(`${port} --to user:bob --key`);
  const { host, key } = share;
  const local = `localhost:${port}`;
  const origin = `https://${host}:${site.proxies[0]?.addresses.public.split(':')[1]}`;
  for (const [headers, expected] of [
    [{ ...signedIn('tester'), origin }, `200 ${local} http://${local} ${local} http tester -`],
    [signedIn('bob'), `200 ${local} - ${local} http bob -`],
    [{ 'xylem-key': key }, `200 ${local} - ${local} http - -`],
    [{ authorization: `Basic ${btoa(`${key}:`)}` }, `200 ${local} - ${local} http - -`],
    [signedIn('eve'), '403 '],
    [{ 'xylem-key': `${key.slice(0, -4)}0000` }, '401 '],
    [{}, '401 '],
  ] as const) {
    const answer = await site.visit(host, '/page?secret=1', headers);
    assert.equal(answer.slice(0, expected.length), expected, answer);
  }
  for (const line of [
    /bob +GET \/page +200/,
    /\(key\) +GET \/page +200/,
    /eve +GET \/page +403/,
    /\) +GET \/page +401/,
  ])
    await share.shows(line);
  assert.doesNotMatch(share.output, /secret/);
  await stop(share);

  // The same visitors have sessions and pooled connections from the first run.
  const narrower = await site.share(`${port}`);
  assert.match(await site.visit(host, '/', signedIn('tester')), /^200 /);
  assert.match(await site.visit(host, '/', signedIn('bob')), /^403 /);
  assert.match(await site.visit(host, '/', { 'xylem-key': key }), /^401 /);
  await stop(narrower);
});

for (const [user, end] of [
  ['leaves', () => site.xylem('logout', 'leaves')],
  ['disabled', () => site.xylem('users disable disabled')],
  ['removed', (host: string) => site.xylem(`share rm ${host}`)],
  ['denied', () => site.setPolicy(POLICY.replace('allow: [everyone], domain', 'allow: [tester], domain'))],
] as const) {
  test(`closes the WebSockets of a share whose owner is "${user}", even while its command is frozen`, async (t) => {
    t.after(() => site.setPolicy(POLICY));
    await site.addUser(user);
    const share = await site.share(`${port} --to user:bob --public`, user);
    const sockets = [await openWebSocket(share.host, {}), await openWebSocket(share.host, signedIn('bob'))];
    share.child.kill('SIGSTOP');
    await end(share.host);
    await eventually(() => sockets.every(({ readyState }) => readyState === WebSocket.CLOSED), PROMPTLY);
    await eventually(() => site.visit(share.host), /^503 No share is running/, PROMPTLY);
    share.child.kill('SIGKILL');
  });
}

test("a rule for sites: ['*'] reaches nothing on the sharing machine", async (t) => {
  t.after(() => site.setPolicy(POLICY));
  const share = await site.share(`${port} --to everyone`, 'bob');
  const target = `share.${findLatestSite()}:${port}`;
  assert.match(await site.visit(share.host, '/', signedIn('eve')), /^200 /);
  const earlierCount = requestCount;
  for (const user of ['tester', 'bob', 'eve']) {
    const where = ['--root', getRoot(), '--identity-dir', join(site.deployment.directory, user)];
    const connected = await site.deployment.xylem(['connect', target, ...where], 'GET / HTTP/1.0\r\n\r\n');
    assert.equal(connected.status, 77, connected.err);
    const published = await site.xylem(`publish ${user}.pub.localhost:${target}`, user);
    assert.equal(published.status, 77, published.out + published.err);
  }
  await assert.rejects(openConnect(getRoot(), target), /403/);
  // Whether or not the policy accepts such an app, it must lead nowhere.
  await site.xylem(`apps add stolen.localhost ${target} --open-to tester`);
  const stolen = connect({ port: Number(getRoot().split(':')[1]), host: '127.0.0.1', rejectUnauthorized: false });
  stolen.write(
    `GET / HTTP/1.1\r\nHost: stolen.localhost\r\nXylem-Authorization: Bearer ${readToken('tester')}\r\n\r\n`,
  );
  assert.match(String((await once(stolen, 'data'))[0]), /^HTTP\/1.1 (403|421) /);
  stolen.destroy();
  assert.equal(requestCount, earlierCount);
  await stop(share);
});

test('does not present the public as local requests, to which development servers offer their debuggers', async () => {
  const share = await site.share(`${port} --public`);
  const own = `${share.host}:${site.proxies[0]?.addresses.public.split(':')[1]}`;
  const answer = await site.visit(share.host, '/', { origin: `https://${own}`, 'x-forwarded-host': 'localhost' });
  assert.equal(answer, `200 ${own} https://${own} ${own} https - -`);
  await stop(share);
});

test('is no machine, while it runs or after it is lost', async () => {
  const share = await site.share(`${port} --public`);
  assert.match(await site.visit(share.host), /^200 /);
  const assertUnlisted = async (): Promise<void> => {
    await delay(INVENTORY_REPORT_MS);
    for (const line of ['ls', 'machines ls', 'status --json', 'doctor']) {
      const { out, err } = await site.xylem(line);
      assert.doesNotMatch(out + err, /xylem-share-|unknown command/, line);
    }
    // Registries send notifications for the live problems, and the Mesh page shows the status with its changes.
    for (const path of ['/v1/live-problems', '/v1/status', '/v1/machines']) {
      const headers = { authorization: `Bearer ${readToken('tester')}` };
      const response = await fetch(`http://${getRoot()}${path}`, { headers });
      assert.equal(response.status, 200, path);
      assert.doesNotMatch(await response.text(), /xylem-share-/, path);
    }
    for (const { addresses } of site.proxies)
      assert.doesNotMatch(await (await fetch(`http://${addresses.ops}/metrics`)).text(), /xylem-share-/);
  };
  await assertUnlisted();
  share.child.kill('SIGKILL');
  await assertUnlisted();
  assert.match(await site.visit(share.host), /^503 The machine that shares this address is asleep or offline/);
  const audit = readFileSync(join(site.deployment.directory, 'p2.audit'), 'utf8');
  assert.match(audit, new RegExp(`"dial.allowed".*"share":"${share.host}"`));
  assert.doesNotMatch(audit, /"claim\./);
});

test('tells a visitor that nothing listens, and serves a request that was waiting for the share', async () => {
  const unused = (await freeAddress()).split(':')[1];
  const silent = await site.share(`${unused} --name hooks --public`);
  const { host } = silent;
  assert.match(await site.visit(host), new RegExp(`^502 .*nothing listens on port ${unused}`));
  await silent.shows(/GET \/ +502 .*nothing is listening/);
  await stop(silent);
  assert.match(await site.visit(host), /^503 No share is running/);
  const starting = site.share(`${port} --name hooks --public`);
  const answer = await eventually(
    () => site.visit(host),
    (seen) => !seen.includes('No share is running'),
    { intervalMs: 1, timeoutMs: WAIT_MS },
  );
  assert.match(answer, /^200 /);
  await stop(await starting);
});

test("opens a guest's link in a browser, under a self-signed certificate where none is supplied", async (t) => {
  const { addresses, service } = await site.deployment.startProxy('bare');
  const browser = await openBrowser();
  t.after(() => Promise.all([browser.close(), service.stop(WAIT_MS)]));
  const share = await site.share(`${port} --key`);
  const link = new URL(/link: (\S+)/.exec(share.output)?.[1] ?? assert.fail(share.output));
  link.port = addresses.public.split(':')[1] ?? '';
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  const response = await page.goto(link.href, { waitUntil: 'commit' });
  assert.equal((await response?.securityDetails())?.subjectName, '*.share.localhost');
  await page.getByText(`localhost:${port} - `).waitFor();
  await stop(share);
  await page.reload();
  await page.getByText('No share is running at this address').waitFor();
});

test('works beside a root proxy of 0.8, which serves no share', async () => {
  const { deployment, proxies } = site;
  const web = await writeTrustedCertificate(deployment.directory, ['127.0.0.1', '*.share.localhost']);
  deployment.program = await shippedReleaseCommand(findRelease('0.8'));
  const old = await deployment.startProxy('old', undefined, web);
  deployment.program = xylemCommand();
  // The command starts at the old root proxy, as it may behind a load balancer.
  proxies.unshift(old);
  const share = await site.share(`${port} --public`, 'bob');
  assert.match(await site.visit(share.host), /^200 /);
  const earlierCount = requestCount;
  proxies.reverse();
  // That release shows its web UI under every name that it does not know.
  for (const headers of [{}, signedIn('bob')])
    assert.match(await site.visit(share.host, '/', headers), /<title>Xylem<\/title>/);
  await assert.rejects(openConnect(old.addresses.public, `share.${findLatestSite()}:${port}`), /40[34]/);
  assert.equal(requestCount, earlierCount);
  assert.doesNotMatch((await site.xylem('status --json')).out, /xylem-share-/);
});
