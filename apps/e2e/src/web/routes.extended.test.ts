/** Tests a front end with its API on a node of another site. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { RequestListener, Server } from 'node:http';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { AGENT_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { WebSocketServer } from 'ws';
import { fetchThrough } from '../openid/relying-party.ts';
import { APP_POLICY, startAppSiteAt } from './app-site.ts';
import type { AppSite } from './app-site.ts';

const SHOP = 'shop.localhost';
const LOGIN_MS = 60_000;
const PAGE = `<!doctype html><title>Shop</title><p id="order"></p><p id="live"></p><script>
fetch('/api/orders', { method: 'POST', body: 'tea' }).then((r) => r.text()).then((t) => (order.textContent = t));
new WebSocket('wss://' + location.host + '/api/live').onmessage = ({ data }) => (live.textContent = data);
</script>`;

const serveApi: RequestListener = (request, response) =>
  void text(request).then((body) =>
    response.end(`api ${request.url} ${body} ${String(request.headers['xylem-user'])}`),
  );
const front = createServer((_request, response) => response.setHeader('Content-Type', 'text/html').end(PAGE));
const api = createServer(serveApi);
new WebSocketServer({ server: api }).on('connection', (socket, { url }) => socket.send(`socket ${url}`));
const media = createSecureServer({}, ({ httpVersion }, response) => response.end(`media over ${httpVersion}`));
let site: AppSite;
let root: string;
let token: string;

const portOf = (server: Pick<Server, 'address'>): number => (server.address() as AddressInfo).port;
const toNode = (name: string, server: Pick<Server, 'address'>) => ({
  name,
  port: 80,
  address: `127.0.0.1:${portOf(server)}`,
});

async function addSite(name: string, nodes: ReturnType<typeof toNode>[]): Promise<void> {
  await site.deployment.joinAgent(name, 'a1', root);
  await site.deployment.startAgent(name, 'a1', root, {
    nodes,
    keys: name === 'tokyo' ? { appCheckIntervalMs: 200 } : {},
  });
}

async function replaceMediaCertificate(): Promise<void> {
  const { cert, key } = await writeTrustedCertificate(site.deployment.directory);
  media.setSecureContext({ cert: readFileSync(cert), key: readFileSync(key) });
}

async function setPolicy(app: object, rules: readonly object[], host = SHOP): Promise<string> {
  const file = join(site.deployment.directory, 'routes.yaml');
  const apps = { [host]: { upstream: 'app.berlin:80', routes: { '/api': 'api.tokyo:80' }, ...app } };
  const lines = rules.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('');
  writeFileSync(file, `${APP_POLICY}${lines}apps: ${JSON.stringify(apps)}\n`);
  return (await site.deployment.administer('policy', 'set', file)).out;
}

async function visit(path: string, { host = SHOP, through = root } = {}): Promise<string> {
  const headers = { 'xylem-authorization': `Bearer ${token}` };
  const response = await fetchThrough(through, `https://${host}${path}`, { headers });
  return `${response.status} ${await response.text()}`;
}

const expectAnswer = (path: string, answer: RegExp, where?: Parameters<typeof visit>[1]): Promise<unknown> =>
  eventually(() => visit(path, where).catch(String), answer);
const OPEN = { name: 'shop', allow: ['dana'], apps: [SHOP] };

before(async () => {
  await Promise.all([front, api, media].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  root = await freeAddress();
  site = await startAppSiteAt(root, {}, [portOf(front)]);
  await replaceMediaCertificate();
  await addSite('tokyo', [toNode('api', api), toNode('media', media)]);
  token = await site.addUser('dana');
});
after(async () => {
  await site?.deployment.close();
  for (const server of [front, api, media]) server.close();
});

test('in Chromium, a page calls its API and opens a WebSocket there, after a sign-in and with a share link', async (t) => {
  const browser = await openBrowser();
  t.after(() => browser.close());
  await site.xylem(`apps add ${SHOP} app.berlin:80 --route /api=api.tokyo:80 --open-to dana --exclusive`);
  await expectAnswer('/api', /^200 /);
  for (const [by, user] of [
    ['sign-in', 'dana'],
    ['link', 'undefined'],
  ] as const) {
    const page = await site.enter(browser, SHOP, by, 'dana');
    await page.getByText(`api /api/orders tea ${user}`).waitFor();
    await page.getByText('socket /api/live').waitFor();
  }
  assert.match(
    await site.xylem('policy check tester api.tokyo:80', 77),
    /closed .* the app shop\.localhost is exclusive/,
  );
  assert.match(await site.xylem('apps ls'), /app\.berlin:80 \/api=api\.tokyo:80/);
  const report = await site.xylem('access report --node api.tokyo:80 --json');
  assert.match(report, /"app": ?"shop\.localhost"/);
  assert.match(report, /"publishedAt": ?"shop\.localhost"/);
  const audit = await site.xylem('audit --json');
  assert.match(audit, /api\.tokyo/);
  assert.doesNotMatch(report + audit, /xylem-route/);
});

test("labels of the app's own node open its routes, but not their ports", async () => {
  await setPolicy({}, [{ name: 'dev', allow: ['dana'], labels: { env: 'dev' } }]);
  await expectAnswer('/api', /^403 /);
  await site.xylem('machines label berlin env=dev');
  await expectAnswer('/api', /^200 /);
  assert.match(await site.xylem(`policy check dana ${SHOP}`), /the route \/api is allowed: rule route\.dev/);
  await site.xylem('policy check dana api.tokyo:80', 77);
  await site.xylem('machines label berlin env=prod');
  await expectAnswer('/api', /^403 /);
});

test("a rule for a route's port does not open the app", async () => {
  await setPolicy({}, [OPEN]);
  await expectAnswer('/api', /^200 /);
  await setPolicy({}, [{ name: 'api', allow: ['dana'], sites: ['tokyo'], nodes: ['api'] }]);
  await expectAnswer('/api', /^403 no rule of the policy allows shop\.localhost/);
});

test('a wildcard app has routes', async () => {
  await setPolicy({}, [{ ...OPEN, apps: ['*.preview.localhost'] }], '*.preview.localhost');
  await expectAnswer('/api', /^200 api/, { host: 'pr-1.preview.localhost' });
  assert.match(await visit('/', { host: 'pr-1.preview.localhost' }), /^200 <!doctype/);
});

test('an HTTPS route has its own protocol, and its certificate is pinned on first use', async () => {
  const route = { upstream: 'https://media.tokyo:80', protocol: 'http2' };
  await setPolicy({ routes: { '/media': route } }, [OPEN]);
  await expectAnswer('/media', /^200 media over 2\.0$/);
  assert.match(await visit('/'), /^200 <!doctype/);
  await replaceMediaCertificate();
  await site.restartProxy();
  await expectAnswer('/media', /^502 .*certificate has changed/);
  const pin = /is now (sha256:\w+)/.exec(await visit('/media'))?.[1];
  await setPolicy({ routes: { '/media': { ...route, pin } } }, [OPEN]);
  await expectAnswer('/media', /^200 media/);
});

for (const release of AGENT_RELEASES)
  test(`an agent of ${release.name} serves a route, and closes its port`, async () => {
    const name = `old-${release.name.replace('.', '-')}`;
    site.deployment.program = await shippedReleaseCommand(release);
    await addSite(name, [toNode('api', api)]).finally(() => (site.deployment.program = xylemCommand()));
    const portRule = { name: 'port', allow: ['dana'], sites: ['berlin'], nodes: ['app:80'] };
    await setPolicy({ routes: { '/api': `api.${name}:80` }, exclusive: true }, [portRule]);
    await expectAnswer('/api', /^200 api \/api {2}dana$/);
    await site.xylem(`policy check tester api.${name}:80`, 77);
  });

test('a root proxy of 0.8 serves no part of an app with routes', async () => {
  await setPolicy({ routes: {} }, [OPEN]);
  site.deployment.program = await shippedReleaseCommand(findRelease('0.8'));
  const old = await site.deployment.startProxy('old').finally(() => (site.deployment.program = xylemCommand()));
  const through = old.addresses.public;
  await expectAnswer('/api', /^200 <!doctype html><title>Shop/, { through });
  await setPolicy({}, [OPEN]);
  await expectAnswer('/', /^(?!200 <!doctype html><title>Shop)/, { through });
  assert.doesNotMatch(await visit('/api', { through }), /^200 api|<title>Shop/);
  await expectAnswer('/api', /^200 api/);
});

test('a sign-in that outlasts its login still opens every route', async (t) => {
  const browser = await openBrowser();
  t.after(() => browser.close());
  await setPolicy({ signInTtl: '7d' }, [OPEN]);
  await site.shortenLogins(LOGIN_MS);
  await eventually(async () => (await fetch(`http://${root}/api/ways`)).ok, LONG_WAIT);
  const page = await site.enter(browser, SHOP, 'sign-in', 'dana');
  await sleep(LOGIN_MS);
  // A new root proxy has no connection from the time of the login.
  await site.restartProxy();
  for (const path of ['/api', '/'])
    await eventually(() => page.evaluate(async (url) => (await fetch(url)).ok, path).catch(() => false), LONG_WAIT);
});

test('a health check names the route that is down', async () => {
  await setPolicy({}, [OPEN]);
  api.close().closeAllConnections();
  const isReported = async (): Promise<boolean> =>
    (await site.xylem(`apps show ${SHOP}`)).includes('route /api: nothing listens on api.tokyo:80');
  await eventually(isReported, LONG_WAIT);
});
