/** What a person who has only apps sees on her phone. Screenshots of each screen go to `.xylem/screens`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { signIn, startAppSite } from './app-site.ts';

const PHONE = { viewport: { width: 390, height: 844 }, isMobile: true, hasTouch: true };
const TITLE = 'Family<b>photos';
const app = createServer(({ headers }, response) => {
  response.setHeader('Content-Type', 'text/html');
  response.end(`<meta name="viewport" content="width=device-width">hello ${String(headers['xylem-user'])}`);
});
let site, browser, page, link;

const urlOf = (name) => `https://${name}.localhost:${site.port}/`;
const home = () => `https://127.0.0.1:${site.port}`;

async function openPhone() {
  const opened = await browser.newPage(PHONE);
  opened.setDefaultTimeout(60_000);
  return opened;
}

async function look(name, text, at = page) {
  await at.getByText(text).first().waitFor();
  await at.screenshot({ path: `.xylem/screens/invited-${name}.png`, fullPage: true });
  assert.doesNotMatch(await at.locator('body').innerText(), /\b(?:sites?|nodes?|berlin|CLI|SSH|curl)\b|xylem \w/, name);
  assert.ok(await at.evaluate(() => document.documentElement.scrollWidth <= 390), `${name} fits the screen`);
}

before(async () => {
  await once(app.listen(0, '127.0.0.1'), 'listening');
  site = await startAppSite(app.address().port);
  const policy = `admins: [tester]
apps:
  photos.localhost: { upstream: 'app.berlin:80', exclusive: true }
  home-assistant.localhost: app.attic:80
  private.localhost: app.berlin:80
rules:
  - { name: all, allow: [tester], sites: ['*'], nodes: ['*'] }
  - { name: family, allow: [carol], apps: [photos.localhost, home-assistant.localhost] }
`;
  await site.deployment.xylem(['policy', 'set', '-', ...site.deployment.adminFlags], policy);
  assert.match(await site.xylem(`apps set photos.localhost --title ${TITLE} --sign-in-ttl 2w`), /^title: Family/m);
  link = JSON.parse(await site.xylem('users invite carol --json')).url;
  browser = await openBrowser();
  page = await openPhone();
});
after(async () => {
  await browser?.close();
  await site.deployment.close();
  app.close().closeAllConnections();
});

test('an invitation link, a password and one tap lead to the app', async () => {
  await page.goto(link);
  await look('1-invitation', 'Welcome to Xylem, carol');
  await page.getByLabel('New password').fill('a long password');
  await page.getByLabel('Repeat the password').fill('a long password');
  await page.getByRole('button', { name: 'Set password' }).tap();
  await look('2-tiles', 'Online');
  const tiles = await page.getByRole('list', { name: 'Apps' }).getByRole('link').allTextContents();
  assert.deepEqual(tiles, [`F${TITLE}photos.localhostOnline`, 'HHome assistanthome-assistant.localhostOffline']);
  await page.getByText(TITLE).tap();
  await look('3-app', 'hello carol');
  const [{ expires }] = await page.context().cookies(urlOf('photos'));
  assert.equal(Math.round((expires - Date.now() / 1_000) / 86_400), 14);
  await page.goBack({ waitUntil: 'commit' });
  await page.getByRole('heading', { name: 'Your apps' }).waitFor();
  await page.goto(`${home()}/account`);
  await look('4-account', 'This browser');
});

test('a guest keeps her link outside its path, and is told at every reload that it was revoked', async () => {
  const shared = /https:\S+#\S+/.exec(await site.xylem('apps share photos.localhost --name aunt --path /album'))[0];
  const guest = await openPhone();
  await guest.goto(shared, { waitUntil: 'commit' });
  await guest.getByText('hello').waitFor();
  await guest.goto(`${urlOf('photos')}settings`);
  await look('guest-outside', 'opens only /album', guest);
  assert.equal((await guest.goto(`${urlOf('photos')}album/2`)).status(), 200);
  await site.xylem('apps unshare photos.localhost aunt');
  for (const load of [
    () => guest.reload(),
    () => guest.reload(),
    () => guest.goto(shared),
    () => guest.goto(urlOf('photos')),
  ]) {
    await load();
    await look('guest-revoked', 'has expired or was revoked', guest);
  }
  await guest.getByRole('link', { name: 'Sign in with an account' }).tap();
  await signIn(guest, 'carol');
  await guest.getByText('hello carol').waitFor();
  await guest.close();
});

test('errors are pages in the browser, and text for programs', async () => {
  await page.goto(urlOf('private'));
  await look('5-denied', 'You do not have access to private.localhost');
  await page.goto(urlOf('home-assistant'));
  await look('6-offline', 'home-assistant.localhost is offline');
  assert.match(await programOutput('curl', ['-sk', '--noproxy', '*', urlOf('photos')]), /^Sign in at https:/);
  const stranger = await openPhone();
  await stranger.goto(link);
  await look('7-used-invitation', 'This link cannot be used', stranger);
  await stranger.goto(urlOf('photos'));
  await look('8-sign-in', `Sign in to ${TITLE}`, stranger);
  await stranger.goto(urlOf('private'));
  await stranger.getByRole('heading', { name: 'Sign in to private.localhost' }).waitFor();
  const shared = /https:\S+#\S+/.exec(await site.xylem('apps share private.localhost --name guest'))[0];
  await site.xylem('apps unshare private.localhost guest');
  await stranger.goto(shared);
  await look('9-revoked-link', 'has expired or was revoked', stranger);
  await site.xylem('apps rm private.localhost');
  // An HTTP/2 connection from before the removal gets status 421 instead of 404.
  await eventually(async () => [404, 421].includes((await stranger.goto(urlOf('private'))).status()), LONG_WAIT);
  await stranger.getByRole('heading', { name: 'There is no such app' }).waitFor();
  const newcomer = await openPhone();
  assert.equal((await newcomer.goto(urlOf('private'))).status(), 404);
  await look('10-removed', 'There is no such app', newcomer);
  await stranger.goto(urlOf('fotos'));
  await look('11-unknown', 'There is no app at fotos.localhost', stranger);
});

test('the sign-in to the app outlasts its login, until she signs out', async () => {
  await site.shortenLogins(60_000);
  const phone = await openPhone();
  await eventually(async () => (await fetch(`http://127.0.0.1:${site.port}/api/ways`)).ok, LONG_WAIT);
  await phone.goto(urlOf('photos'));
  await signIn(phone, 'carol');
  await phone.getByText('hello carol').waitFor();
  await sleep(61_000);
  await phone.goto(home());
  await look('12-expired', 'Sign out of your apps', phone);
  await phone.goto(urlOf('home-assistant'));
  await phone.getByRole('heading', { name: 'Sign in to home-assistant.localhost' }).waitFor();
  assert.match(await (await phone.goto(urlOf('photos'))).text(), /hello carol$/);
  await page.goto(`${home()}/account`);
  await page.getByText('(apps only)').waitFor();
  await phone.goto(home());
  await phone.getByRole('button', { name: 'Sign out of your apps' }).tap();
  await phone.getByRole('button', { name: 'Sign out of your apps' }).waitFor({ state: 'detached' });
  await phone.goto(urlOf('photos'));
  await phone.getByRole('heading', { name: `Sign in to ${TITLE}` }).waitFor();
});
