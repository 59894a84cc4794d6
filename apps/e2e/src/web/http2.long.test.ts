/** HTTP/2 to Chromium and curl, with one trusted certificate for the web UI, the apps and a passthrough host. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { EVENT } from '@xylem/service';
import { freeAddress, startSshd } from '@xylem/testkit';
import { PROMPTLY, eventually } from '@xylem/testkit/eventually';
import { WebSocketServer } from 'ws';
import { signIn } from './app-site.ts';

const APPS = ['wiki', 'photos', 'ntlm-browser', 'ntlm-curl', 'keyed', 'keyed-later'].map(
  (name) => `${name}.team.localhost`,
);
const POLICY = JSON.stringify({
  admins: ['tester'],
  apps: Object.fromEntries(APPS.map((host) => [host, 'app.berlin:80'])),
  rules: [
    {
      name: 'all',
      allow: ['tester'],
      sites: ['*'],
      nodes: ['*'],
      logins: [userInfo().username],
      publish: ['*.team.localhost'],
    },
  ],
});
/** A CHALLENGE_MESSAGE of MS-NLMP, without a target. */
const CHALLENGE = Buffer.from(
  `4e544c4d53535000020000000000000030000000018208000123456789abcdef${'0'.repeat(32)}`,
  'hex',
);
let deployment, sshd, browser, vault, port, download;

/** The type of the last NTLM message on each connection. As in IIS, a login must start and end on one connection. */
const logins = new WeakMap();
async function answer(request, response) {
  const { socket, headers, url: path } = request;
  const body = await text(request);
  // Pictures never end, and the test ends the download.
  if (path.startsWith('/picture')) return void response.write(Buffer.alloc(20_000));
  if (path === '/download') return void (download = response).write('the whole ');
  const type = Buffer.from(headers.authorization?.slice('NTLM '.length) ?? '', 'base64')[8];
  if (type === 1 || (type === 3 && logins.get(socket) === 1)) logins.set(socket, type);
  if (path === '/ntlm' && logins.get(socket) !== 3)
    response.writeHead(401, { 'www-authenticate': type === 1 ? `NTLM ${CHALLENGE.toString('base64')}` : 'NTLM' }).end();
  else response.writeHead(200, { 'content-type': 'text/html', 'cache-control': 'no-store' }).end(`app ${path}${body}`);
}
const app = createServer((request, response) => void answer(request, response));
new WebSocketServer({ server: app }).on('connection', (socket) => socket.close(1000, 'hello'));
const url = (name, path = '/') => `https://${name}.team.localhost:${port}${path}`;
const file = (name) => join(deployment.directory, name);
const http2 = async (...args) => (await deployment.administer('apps', 'http2', ...args)).out;

async function xylem(...args) {
  const { status, out, err } = await deployment.xylem(['--config', file('tester/client.yaml'), ...args]);
  assert.equal(status, 0, err);
  return out;
}

async function enter(t, name, options = {}) {
  const page = await browser.newPage(options);
  t.after(() => page.close());
  page.setDefaultTimeout(60_000);
  await page.goto(url(name), { waitUntil: 'commit' });
  await signIn(page, 'tester');
  await page.waitForURL(url(name));
  return page;
}

/** Opens a page of the app, and returns the protocol that carried it. */
async function visit(page, name) {
  await page.goto(url(name, '/page'), { waitUntil: 'commit' });
  await page.getByText('app /page').waitFor();
  return page.evaluate(() => performance.getEntriesByType('navigation')[0].nextHopProtocol);
}

before(async () => {
  const root = await freeAddress();
  port = root.split(':')[1];
  const registry = { keys: { root: `ui.team.localhost:${port}` }, env: {} };
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  const web = await writeTrustedCertificate(deployment.directory, [
    'ui.team.localhost',
    'blog.team.localhost',
    'vault.team.localhost',
    ...APPS,
  ]);
  const own = await writeTrustedCertificate(deployment.directory, ['vault.team.localhost']);
  vault = createHttpsServer({ cert: readFileSync(own.cert), key: readFileSync(own.key) }, (_, response) =>
    response.end('vault'),
  );
  for (const server of [app, vault]) await once(server.listen(0, '127.0.0.1'), 'listening');
  // Chromium shares a connection only within one registrable domain, and with a trusted certificate.
  const flags = [`--log-net-log=${file('net-log')}`];
  [sshd, browser] = await Promise.all([startSshd(), openBrowser(flags), deployment.startRegistry()]);
  await deployment.startProxy('p1', root, web);
  await deployment.joinAgent('berlin', 'a1', root);
  const nodes = [
    { name: 'app', port: 80, address: `127.0.0.1:${app.address().port}` },
    { name: 'vault', port: 443, address: `127.0.0.1:${vault.address().port}` },
    { name: 'web', port: 22, address: sshd.address },
  ];
  await deployment.startAgent('berlin', 'a1', root, { nodes });
  await deployment.recorder.until('a tunnel', () => deployment.recorder.events(EVENT.claimRecorded)[0], 120_000);
  const [authority] = await Promise.all([
    xylem('ssh-authority', 'web.berlin'),
    xylem('publish', 'blog.team.localhost:app.berlin:80'),
    xylem('publish', 'vault.team.localhost:vault.berlin:443', '--passthrough'),
  ]);
  writeFileSync(join(sshd.directory, 'authorities'), authority);
});
after(async () => {
  await browser?.close();
  await Promise.all([deployment.close(), sshd?.dispose()]);
  for (const server of [app, vault]) server.close();
});

test("a browser that reuses an app's connection reaches a passthrough host and the web UI", async (t) => {
  const page = await enter(t, 'wiki');
  assert.equal(await visit(page, 'wiki'), 'h2');
  assert.equal(await (await page.goto(url('vault'))).text(), 'vault');
  await page.goto(`https://ui.team.localhost:${port}/`);
  await page.getByRole('button', { name: 'Terminal on web.berlin' }).click();
  const rows = page.locator('.xterm-rows:visible');
  await rows
    .getByText(/[$#%] *$/)
    .first()
    .waitFor();
  await page.locator('.xterm:visible').click();
  await page.keyboard.type('echo shell$((1+1))\n');
  await rows.getByText('shell2').waitFor();
  await eventually(
    'a request on the wrong connection',
    () => readFileSync(file('net-log')).includes(':status: 421'),
    PROMPTLY,
  );
});

test('WebSockets work after an app gets a certificate key, whichever connection the browser has', async (t) => {
  const greet = (page) =>
    page.evaluate(
      () => new Promise((resolve) => new WebSocket('/').addEventListener('close', ({ reason }) => resolve(reason))),
    );
  const shared = await enter(t, 'wiki');
  await visit(shared, 'keyed');
  const own = await enter(t, 'keyed-later');
  for (const name of ['keyed', 'keyed-later'])
    await xylem(
      'apps',
      'share',
      `${name}.team.localhost`,
      '--certificate',
      file(`${name}.p12`),
      '--root',
      `127.0.0.1:${port}`,
    );
  await Promise.all([visit(shared, 'keyed'), visit(own, 'keyed-later')]);
  assert.deepEqual([await greet(shared), await greet(own)], ['hello', 'hello']);
});

test('Safari, which may not repeat a request after status 421, signs in without meeting that status', async (t) => {
  const userAgent =
    'Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/14.1 Safari/605.1.15';
  const page = await enter(t, 'wiki', { userAgent });
  for (const name of ['keyed', 'photos']) assert.equal(await visit(page, name), 'h2');
  assert.equal(await (await page.goto(url('vault', '/end-of-safari'))).text(), 'vault');
  const log = () => readFileSync(file('net-log'), 'utf8').split(userAgent).slice(1).join();
  // Chromium writes its log in batches.
  await eventually(async () => (await page.reload()) && log().includes('GET /end-of-safari'));
  assert.deepEqual([log().includes(':status: 421'), log().includes(':status: 307')], [false, true]);
});

test('curl and Chromium complete an NTLM login over HTTP/1.1', async (t) => {
  const token = `-HXylem-Authorization: Bearer ${readFileSync(file('tester/access-token'), 'utf8').trim()}`;
  const curl = (path, ...args) =>
    programOutput('curl', ['-sSk', '--noproxy', '*', '-w', ' %{http_version}', token, ...args, url('ntlm-curl', path)]);
  assert.equal(await curl('/'), 'app / 2');
  assert.equal(await curl('/ntlm', '--ntlm', '-ualice:secret', '-d+body'), 'app /ntlm+body 1.1');

  const page = await enter(t, 'ntlm-browser');
  assert.equal(await visit(page, 'ntlm-browser'), 'h2');
  const response = await page.goto(url('alice:secret@ntlm-browser', '/ntlm'));
  assert.equal(await response.text(), 'app /ntlm');
});

for (const count of [40, 300]) {
  test(`Chromium replaces ${count} pictures at a time, cancels 1,800, and loses no other request`, async (t) => {
    const page = await enter(t, 'photos');
    assert.equal(await visit(page, 'photos'), 'h2');
    const failures = [];
    page.on('requestfailed', (request) => failures.push(request.failure().errorText));
    await page.evaluate(async (length) => {
      globalThis.downloaded = (await fetch('/download')).text().catch(String);
      for (let at = 0; at < 1_800; at += length) {
        const scrolled = new AbortController();
        const load = (_, index) => fetch(`/picture${at + index}`, { signal: scrolled.signal }).catch(String);
        await Promise.race(Array.from({ length }, load));
        scrolled.abort();
      }
    }, count);
    download.end('file');
    assert.equal(await page.evaluate(() => globalThis.downloaded), 'the whole file');
    const { 'net::ERR_ABORTED': aborted, 'net::ERR_FAILED': unsent = [], ...lost } = Object.groupBy(failures, String);
    assert.deepEqual([aborted.length > 1_000, lost], [true, {}]);
    // Chromium does not send a request that it has assigned to a connection just before that connection's GOAWAY.
    assert.ok(unsent.length <= count, `${unsent.length} requests were not sent`);
  });
}

test('turning HTTP/2 off also moves a browser that is connected, and loses no request', async (t) => {
  const page = await enter(t, 'wiki');
  for (const name of ['photos', 'blog']) assert.equal(await visit(page, name), 'h2');
  assert.equal(await http2('off', url('blog')), 'HTTP/2 to browsers: on\n  blog.team.localhost: off\n');
  assert.equal(await page.evaluate(async () => (await fetch('/', { method: 'POST', body: 'a' })).text()), 'app /a');
  assert.deepEqual([await visit(page, 'blog'), await visit(page, 'wiki')], ['http/1.1', 'h2']);

  await http2('on', 'wiki.team.localhost');
  assert.deepEqual(JSON.parse(await http2('off', '--json')).hosts[1], { host: 'wiki.team.localhost', isEnabled: true });
  // If Chromium has a connection for this very host, it serves one more request before its GOAWAY.
  await visit(page, 'photos');
  assert.deepEqual([await visit(page, 'photos'), await visit(page, 'wiki')], ['http/1.1', 'h2']);
  assert.match((await deployment.administer('apps', 'show', 'photos.team.localhost')).out, /: xylem apps http2 on$/m);

  await http2('default', 'wiki.team.localhost');
  assert.deepEqual([await visit(page, 'wiki'), await visit(page, 'wiki')], ['h2', 'http/1.1']);
});
