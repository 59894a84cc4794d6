/** Chromium's first sign-in to an app: by redirect, in a pop-up window, and at home. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { findDownload, freeAddress, LocalOidcProvider } from '@xylem/testkit';
import { PROMPT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { signIn } from '../web/app-site.ts';
import { startExpress, visitExpress } from './express-app.ts';
import { OpenIdSite } from './real-apps.ts';

const PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="1" height="1"/>';
const servers = [];
let apps, provider;

before(async () => {
  const root = await freeAddress();
  const redirectUrl = `https://${root.replace('127.0.0.1', 'localhost')}/signed-in`;
  provider = await LocalOidcProvider.start(['family'], {
    client: { application_type: 'web', redirect_uris: [redirectUrl] },
  });
  const oidc = { issuer: provider.issuer, clientId: 'xylem', redirectUrl, groupsClaim: 'groups' };
  apps = await OpenIdSite.start(root, ['express', 'spa', 'board.home', 'camera.home'], {
    oidc: { ...oidc, scopes: ['email', 'groups'] },
  });
  await apps.addUser('ada', 'family');
  await serve('board.home', 'text/html', () => '<h1>Board</h1>');
  await serve('camera.home', 'image/svg+xml', () => PICTURE);
});
after(async () => {
  provider?.close();
  await apps?.close();
  for (const server of servers) server.close();
});

async function serve(app, type, render) {
  servers.push(createServer(({ url }, response) => response.setHeader('Content-Type', type).end(render(url))));
  await once(servers.at(-1).listen(apps.port(app), '127.0.0.1'), 'listening');
}

async function startSinglePageApp() {
  const programs = await findDownload('npm:oidc-client-ts@3.5.0');
  const library = readFileSync(join(programs, '../oidc-client-ts/dist/browser/oidc-client-ts.min.js'), 'utf8');
  const { issuer, clientId, redirectUris } = JSON.parse(
    (
      await apps.site.deployment.administer(
        ...'apps openid add spa.localhost --redirect /callback --no-secret --json'.split(' '),
      )
    ).out,
  );
  const settings = JSON.stringify({ authority: issuer, client_id: clientId, redirect_uri: redirectUris[0] });
  const start = `<script>${library}</script><script>const manager = new oidc.UserManager(${settings});</script>`;
  const home = `<button>Enter</button><output></output><script>document.querySelector('button').onclick = () =>
    manager.signinPopup().then(({ profile }) => profile.name, String).then((text) => (document.querySelector('output').value = text));
    </script>`;
  // The callback calls its opener itself, as Vault's does. The library would fall back to a BroadcastChannel.
  const callback = `<script>opener.postMessage('', origin); manager.signinPopupCallback();</script>`;
  await serve('spa', 'text/html', (url) => start + (url.startsWith('/callback') ? callback : home));
}

async function openPopUp(page, open = () => page.getByRole('button', { name: 'Enter' }).click()) {
  const [popUp] = await Promise.all([page.waitForEvent('popup'), open()]);
  popUp.setDefaultTimeout(WAIT_MS);
  return popUp;
}

async function signInAtProvider(page) {
  await page.getByRole('button', { name: /^Continue with/ }).click();
  await page.locator('[name=login]').fill('dora');
  await page.locator('[name=password]').fill('any');
  await page.getByRole('button', { name: 'Sign-in' }).click();
  await page.getByRole('button', { name: 'Continue', exact: true }).click();
}

const readOutput = (page) => page.locator('output:not(:empty)').innerText();

test('express-openid-connect signs in at twelve first visits of twelve', async () => {
  await startExpress(apps, 'express');
  for (let visit = 1; visit <= 12; visit++)
    assert.equal(await visitExpress(apps, 'express', 'ada'), '{"user":"ada","paths":["/","/callback","/"]}');
});

test("oidc-client-ts gets its code from a pop-up, also if that has to pass the app's entrance", async () => {
  await startSinglePageApp();
  const page = await apps.open(apps.origin('spa'));
  await signIn(page, 'ada');
  await openPopUp(page);
  assert.equal(await readOutput(page), 'ada');
  await page.reload();
  await page.context().clearCookies({ domain: 'spa.localhost' });
  await openPopUp(page);
  assert.equal(await readOutput(page), 'ada');
});

test('a pop-up keeps its opener through a password prompt, and through single sign-on', async () => {
  await apps.site.xylem('apps set spa.localhost --public');
  for (const [user, enter] of [
    ['ada', (popUp) => signIn(popUp, 'ada')],
    ['dora@example.com', signInAtProvider],
  ]) {
    const page = await apps.open(apps.origin('spa'));
    await enter(await openPopUp(page));
    assert.equal(await readOutput(page), user);
  }
});

test('the opener loses a window as soon as that shows the console', async () => {
  const page = await apps.open(apps.origin('board.home'));
  await signIn(page, 'ada');
  await page.getByRole('heading', { name: 'Board', exact: true }).waitFor();
  for (const path of ['/open/none.localhost', '/openid/authorize?client_id=none']) {
    const popUp = await openPopUp(page, () => page.evaluate(`void (held = open('${apps.origin()}${path}'))`));
    await popUp.getByRole('link', { name: 'Your apps' }).waitFor();
    assert.equal(await page.evaluate('held.closed'), false);
    await popUp.getByRole('link', { name: 'Your apps' }).click();
    await popUp.getByRole('navigation').waitFor();
    assert.deepEqual([await popUp.evaluate('opener'), new URL(popUp.url()).pathname], [null, '/apps']);
  }
});

test('single sign-on returns to a path that starts with two slashes, and not to another host', async () => {
  const page = await apps.open(`${apps.origin()}//board.home.localhost`);
  await signInAtProvider(page);
  await page.getByRole('navigation').waitFor();
  assert.equal(page.url(), `${apps.origin()}//board.home.localhost`);
});

test('with a public web UI and apps in the local network, a sign-in includes the embedded apps', async (t) => {
  const { port, xylem } = apps.site;
  await xylem(
    `apps add absent.home.localhost app.berlin:80 --open-to group:family --embed-origin ${apps.origin('board.home')}`,
  );
  await xylem(`apps set camera.home.localhost --embed-origin ${apps.origin('board.home')}`);
  // Chromium assigns address spaces by address and port, so the apps get a port of their own.
  const relay = createTcpServer((socket) => pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined));
  servers.push(relay);
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const home = `127.0.0.1:${relay.address().port}`;
  const browser = await openBrowser([
    `--host-resolver-rules=MAP localhost 127.0.0.1, MAP board.home.localhost ${home}, MAP camera.home.localhost ${home}, MAP * ~NOTFOUND`,
    `--ip-address-space-overrides=127.0.0.1:${port}=public,${home}=local`,
  ]);
  t.after(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(apps.origin());
  const notice = `fetch('${apps.origin('board.home')}/.xylem/leave', { mode: 'no-cors', signal: AbortSignal.timeout(${PROMPT_MS}) })`;
  assert.equal(await page.evaluate(`${notice}.then(() => 'sent', () => 'blocked')`), 'blocked');

  await page.goto(`${apps.origin('board.home')}/today#top`, { waitUntil: 'commit' });
  await signIn(page, 'ada');
  await page.getByRole('heading', { name: 'Board', exact: true }).waitFor();
  assert.equal(page.url(), `${apps.origin('board.home')}/today#top`);
  const show = `Object.assign(new Image(), { src: '${apps.origin('camera.home')}' }).decode()`;
  assert.equal(await page.evaluate(`${show}.then(() => 'shown', () => 'refused')`), 'shown');
});
