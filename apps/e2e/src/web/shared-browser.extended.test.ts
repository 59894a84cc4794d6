/** People take turns at one Chromium, in each way of signing in, and apps report whom they serve. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { freeAddress, guardChild, LocalOidcProvider, programPath, requirePackages } from '@xylem/testkit';
import { APP_POLICY, signIn, startAppSiteAt } from './app-site.ts';
import { CACHING, goBack, openCachingBrowser, readUser, serveTurns } from './taking-turns.ts';

const DOMAIN = 'team.localhost';
const WIKI = `wiki.${DOMAIN}`;
const LASTING = `lasting.${DOMAIN}`;
/** The last one is on another site than the web UI. */
const KEEPERS = [`notes.${DOMAIN}`, `portal.${DOMAIN}`, `offline.${DOMAIN}`, 'notes.elsewhere.localhost'];
const POLICY = `${APP_POLICY}  - { name: wiki, allow: [everyone], apps: [${WIKI}, ${LASTING}, ${KEEPERS.join()}] }
apps:
  ${LASTING}: { upstream: 'app.berlin:80', signInTtl: 30d }
  ${WIKI}: { upstream: 'app.berlin:80', exclusive: true }
${KEEPERS.map((host) => `  ${host}: { upstream: 'app.berlin:81'${host.startsWith('portal') ? `, cookieDomain: ${DOMAIN}` : ''} }`).join('\n')}
`;
const SCRIPT = `<?php header('Cache-Control: no-store');
$user = $_SERVER['HTTP_XYLEM_USER'];
if ($_POST) file_put_contents(__DIR__ . '/posts', "$user: $_POST[text]\\n", FILE_APPEND);
echo '<h1>', $_POST ? 'saved' : 'hello', " $user</h1><form method=post><input name=text><button>Save</button></form>";`;
const WARNING = 'A sign-out has not reached the server';
const keeper = createServer(serveTurns);
let site, php, provider, browser, home, wiki, notes, portal, offline, elsewhere;

before(async () => {
  await requirePackages('php-cli');
  const [address, root] = [await freeAddress(), await freeAddress()];
  // Passkeys need a host name.
  const page = root.replace('127.0.0.1', `ui.${DOMAIN}`);
  const origins = [`ui.${DOMAIN}`, WIKI, ...KEEPERS].map((host) => `https://${root.replace('127.0.0.1', host)}`);
  [home, wiki, notes, portal, offline, elsewhere] = origins;
  await once(keeper.listen(0, '127.0.0.1'), 'listening');
  const redirectUrl = `${home}/signed-in`;
  provider = await LocalOidcProvider.start([], { client: { application_type: 'web', redirect_uris: [redirectUrl] } });
  const oidc = { issuer: provider.issuer, clientId: 'xylem', redirectUrl, scopes: ['email'] };
  site = await startAppSiteAt(root, { root: page, oidc }, [Number(address.split(':')[1]), keeper.address().port]);
  const script = join(site.deployment.directory, 'index.php');
  writeFileSync(script, SCRIPT);
  php = spawn(programPath('php', 'php-cli'), ['-S', address, script], { stdio: 'ignore' });
  guardChild(php);
  const { status, err } = await site.deployment.xylem(['policy', 'set', '-', ...site.deployment.adminFlags], POLICY);
  assert.equal(status, 0, err);
  await site.addUser('bob');
  browser = await openCachingBrowser();
});
after(async () => {
  await browser?.close();
  php?.kill();
  keeper.close().closeAllConnections();
  provider?.close();
  await site?.deployment.close();
});

const press = (page, name) => page.getByRole('button', { name, exact: true }).click();
const awaitSignedIn = (page) => page.getByRole('button', { name: 'Sign out', exact: true }).waitFor();
const invite = async (user) => JSON.parse(await site.xylem(`users invite ${user} --json`)).url;

/** Opens the wiki in another tab, and returns the user whom it serves, or `nobody` at the sign-in page. */
async function visitWiki(page, url = wiki) {
  const tab = await page.context().newPage();
  await tab.goto(url, { waitUntil: 'commit' });
  const heading = await tab.getByRole('heading', { name: /^(?:hello|Sign in to) / }).innerText();
  await tab.close();
  return /^hello (.*)/.exec(heading)?.[1] ?? 'nobody';
}

/** Returns a new browser in which alice has opened the wiki. Each test has its own alice, for the limit on logins. */
async function openAsAlice(t, name, canCache = false) {
  await site.xylem(`users add ${name} --password-file ${join(site.deployment.directory, 'tester.password')}`);
  const page = await openPage(browser, []);
  t.after(() => page.context().close());
  // The provider's development pages import a web font. Any route turns the cache off.
  if (!canCache) await page.context().route(/fonts\.googleapis\.com/, (route) => route.abort());
  await page.goto(home);
  await signIn(page, name);
  await awaitSignedIn(page);
  assert.equal(await visitWiki(page), name);
  return page;
}

/** Shows the sign-in page although nobody has signed out, as when the app's sign-in has outlasted its login. */
async function forgetSession(page) {
  await page.evaluate(`localStorage.removeItem('xylem-home')`);
  await page.goto(home);
}

async function signOut(page) {
  await press(page, 'Sign out');
  await page.getByRole('heading', { name: 'Sign in to Xylem' }).waitFor();
}

const WAYS = {
  async password(page) {
    await forgetSession(page);
    await signIn(page, 'bob');
    return 'bob';
  },
  async invitation(page) {
    await page.goto(await invite('carol'));
    await page.getByLabel('New password').fill('a long password');
    await page.getByLabel('Repeat the password').fill('a long password');
    await press(page, 'Set password');
    return 'carol';
  },
  async link(page) {
    const headers = { Authorization: `Bearer ${await site.addUser('dan')}` };
    const { link } = await (await fetch(`http://127.0.0.1:${site.port}/api/link`, { method: 'POST', headers })).json();
    await forgetSession(page);
    await page.goto(`${home}/apps#link=${link}`);
    return 'dan';
  },
  async passkey(page) {
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    const verifies = { hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
    const options = { protocol: 'ctap2', transport: 'internal', ...verifies };
    await devices.send('WebAuthn.addVirtualAuthenticator', { options });
    await page.goto(await invite('erin'));
    await press(page, 'Create a passkey instead');
    return 'erin';
  },
  async 'single-sign-on'(page) {
    await forgetSession(page);
    await page.getByRole('button', { name: /^Continue with/ }).click();
    await page.locator('[name=login]').fill('dora');
    await page.locator('[name=password]').fill('any');
    await press(page, 'Sign-in');
    await press(page, 'Continue');
    return 'dora@example.com';
  },
};

for (const [way, signInAsOther] of Object.entries(WAYS))
  test(`a sign-in by ${way} ends what the browser's previous user had`, async (t) => {
    const page = await openAsAlice(t, `alice-${way}`);
    const otherTab = await page.context().newPage();
    await otherTab.goto(`${home}/account`);
    await awaitSignedIn(otherTab);
    await otherTab.evaluate('window.holdsEarlierInput = true');
    await page.bringToFront();
    const user = await signInAsOther(page);
    await page.getByRole('link', { name: user }).waitFor();
    assert.equal(await visitWiki(page), user);
    await otherTab.waitForFunction(() => globalThis.holdsEarlierInput === undefined);
    await signOut(page);
    assert.equal(await visitWiki(page), 'nobody');
  });

test('a repeated sign-in keeps the apps open, and the sign-out then ends both logins', async (t) => {
  const page = await openAsAlice(t, 'alice-again');
  const readCookie = async () => (await page.context().cookies(wiki)).find(({ name }) => name === 'xylem').value;
  const cookie = await readCookie();
  const refusal = { status: 403, json: { error: 'Sign in again to make this change.', code: 'login-too-old' } };
  await page.route('**/api/apps', (route) => route.fulfill(refusal), { times: 1 });
  // Logins of the same second are one login.
  await page.waitForFunction((second) => Date.now() >= second, Math.ceil(Date.now() / 1_000) * 1_000);
  await page.reload();
  await page.getByLabel('Password of alice-again').fill('a long password');
  await page.keyboard.press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  assert.equal(await visitWiki(page), 'alice-again');
  assert.equal(await readCookie(), cookie);
  await signOut(page);
  assert.equal(await visitWiki(page), 'nobody');
});

test('a sign-out that fails says so, survives its tab, and is repeated until it succeeds', async (t) => {
  const page = await openAsAlice(t, 'alice-offline');
  const context = page.context();
  await context.route(/sign-out$/, (route) => route.abort());
  await signOut(page);
  await page.getByText(WARNING).waitFor();
  await assertAccessible(page, 'an unfinished sign-out');
  await page.close();
  const next = await context.newPage();
  await next.goto(home);
  await signIn(next, 'bob');
  await awaitSignedIn(next);
  await next.getByText(WARNING).waitFor();
  await context.unroute(/sign-out$/);
  await next.getByText(WARNING).waitFor({ state: 'detached' });
  assert.equal(await visitWiki(next), 'bob');
});

test('a sign-out that gets no response says so before it times out, and another tab finishes it', async (t) => {
  const page = await openAsAlice(t, 'alice-silent');
  const otherTab = await page.context().newPage();
  await otherTab.goto(`${home}/account`);
  await awaitSignedIn(otherTab);
  await otherTab.route(/sign-out$/, (route) => route.abort());
  await page.route(/sign-out$/, () => undefined);
  await page.evaluate('AbortSignal.timeout = () => new AbortController().signal');
  await press(page, 'Sign out');
  await page.getByText(WARNING).waitFor();
  await otherTab.getByText(WARNING).waitFor();
  await otherTab.unroute(/sign-out$/);
  await otherTab.getByText(WARNING).waitFor({ state: 'detached' });
  assert.equal(await visitWiki(otherTab), 'nobody');
});

test('a sign-in that outlasts its login is ended too if it began during an unfinished sign-out', async (t) => {
  const page = await openAsAlice(t, 'alice-lasting');
  const [context, lasting] = [page.context(), wiki.replace(WIKI, LASTING)];
  assert.equal(await visitWiki(page, lasting), 'alice-lasting');
  await context.route(/sign-out$/, (route) => route.abort());
  await signOut(page);
  await context.clearCookies({ domain: LASTING });
  await signIn(page, 'bob');
  await awaitSignedIn(page);
  assert.equal(await visitWiki(page, lasting), 'bob');
  await context.unroute(/sign-out$/);
  await page.getByText(WARNING).waitFor({ state: 'detached' });
  // Days later, the browser has neither the login's cookie nor its receipt.
  await page.clock.setFixedTime(Date.now() + 3 * 86_400_000);
  await context.route('**/api/sign-out', (route) => route.abort());
  await signOut(page);
  assert.equal(await visitWiki(page, lasting), 'nobody');
});

test('a sign-out also works at a root proxy that does not know the session cookie', async (t) => {
  const page = await openAsAlice(t, 'alice-restart');
  await page.context().clearCookies({ domain: `ui.${DOMAIN}` });
  await signOut(page);
  assert.equal(await visitWiki(page), 'nobody');
});

test('a kept form is sent only as the person who typed it', async (t) => {
  for (const [typist, next, heading] of [
    ['alice-same', 'alice-same', 'saved alice-same'],
    ['alice-other', 'bob', 'The form was not sent'],
  ]) {
    const page = await openAsAlice(t, typist);
    const form = await page.context().newPage();
    await form.goto(wiki);
    await form.locator('[name=text]').fill(`by ${typist}`);
    await signOut(page);
    await press(form, 'Save');
    const opening = page.context().waitForEvent('page');
    await form.getByRole('link', { name: 'Sign in and send the form' }).click();
    await signIn(await opening, next);
    await form.getByRole('heading', { name: heading }).waitFor();
  }
  assert.equal(readFileSync(join(site.deployment.directory, 'posts'), 'utf8'), 'alice-same: by alice-same\n');
});

async function openTab(page, url) {
  const tab = await page.context().newPage();
  await tab.goto(url, { waitUntil: 'commit' });
  await readUser(tab);
  return tab;
}

async function changeUser(page, user) {
  await signOut(page);
  await signIn(page, user);
  await awaitSignedIn(page);
}

const fetchText = (tab, path) => tab.evaluate((url) => fetch(url).then((response) => response.text()), path);
const setCookie = (tab, cookie, at = '') => fetchText(tab, `${at}/set?${encodeURIComponent(cookie)}`);
const listCookies = async (tab, at = '') => (await fetchText(tab, `${at}/cookies`)).split('; ').filter(Boolean).sort();

/** Opens an app, and returns all that it finds of a user: its page, cookies, storage and cached responses. */
async function findTraces(page, origin) {
  const tab = await openTab(page, origin);
  const traces = [await readUser(tab), await tab.evaluate('localStorage.draft')];
  for (const path of ['', '/api/auth', '/script']) traces.push(...(await listCookies(tab, path)));
  for (const path of Object.keys(CACHING)) traces.push(/hello ([^<]*)/.exec(await fetchText(tab, path))[1]);
  await tab.close();
  return [...new Set(traces.filter(Boolean).map(String))].sort();
}

for (const where of ['the same site', 'another site'])
  test(`an app on ${where} keeps a user's cookies and storage until someone else enters`, async (t) => {
    const [alice, origin] = where === 'the same site' ? ['alice-near', notes] : ['alice-far', elsewhere];
    const page = await openAsAlice(t, alice, true);
    const tab = await openTab(page, origin);
    const cookies = ['root=a; Path=/', 'strict=a; SameSite=Strict', '__Host-id=a; Path=/; Secure', 'nameless'];
    for (const cookie of [...cookies, 'refresh=a; Path=/api/auth; HttpOnly', 'chip=a; Secure; Partitioned'])
      await setCookie(tab, cookie);
    await setCookie(tab, 'implied=a', '/api');
    await tab.evaluate(`localStorage.draft = 'draft'; document.cookie = 'script=a; Path=/script'`);
    await tab.close();
    const hers = await findTraces(page, origin);
    assert.equal(hers.length, 10, hers.join());
    await changeUser(page, 'bob');
    await changeUser(page, alice);
    assert.deepEqual(await findTraces(page, origin), hers);

    await changeUser(page, 'bob');
    assert.deepEqual(await findTraces(page, origin), ['bob']);
    const left = (await page.context().cookies()).filter(({ value }) => value === 'a' || value === 'nameless');
    assert.deepEqual(left, []);
    assert.equal(await visitWiki(page), 'bob');
  });

test("with nobody signed in, neither the cache nor Back shows the previous user's pages", async (t) => {
  const page = await openAsAlice(t, 'alice-cache', true);
  const tabs = [];
  for (const origin of [notes, elsewhere])
    for (const path of Object.keys(CACHING)) {
      const tab = await openTab(page, origin + path);
      await fetchText(tab, `${path}?fetched`);
      await tab.goto(`http://127.0.0.1:${keeper.address().port}`);
      tabs.push([tab, origin + path]);
    }
  const account = await openTab(page, notes);
  await account.goto(`${home}/account`);
  await awaitSignedIn(account);
  await signOut(page);
  await page.getByText('lose offline data that has not synced').waitFor();
  await assertAccessible(page, 'after a sign-out');
  await page.screenshot({ path: '.xylem/screens/signed-out.png' });
  await account.getByRole('heading', { name: 'Sign in to Xylem' }).waitFor();
  const shown = [];
  for (const [tab, url] of tabs) {
    shown.push(`Back to ${url}: ${await goBack(tab)}`);
    for (const each of [url, `${url}?fetched`]) shown.push(`${each}: ${await visitWiki(page, each)}`);
    await tab.close();
  }
  assert.deepEqual(
    shown.filter((line) => !line.endsWith(': nobody')),
    [],
  );
});

test("a portal's cookie for the whole domain reaches no app for the next user, who keeps his own", async (t) => {
  const page = await openAsAlice(t, 'alice-portal', true);
  const logIn = async (user) => setCookie(await openTab(page, portal), `sso=${user}; Domain=${DOMAIN}; Path=/`);
  await logIn('alice');
  await page.context().addCookies([{ name: 'unrelated', value: '1', url: `https://other.${DOMAIN}` }]);
  await changeUser(page, 'bob');
  assert.deepEqual(await listCookies(await openTab(page, notes)), []);
  await logIn('bob');
  assert.equal(await visitWiki(page), 'bob');
  assert.deepEqual(await listCookies(await openTab(page, notes)), ['sso=bob']);
  assert.equal(
    (await page.context().cookies(`https://other.${DOMAIN}`)).filter(({ value }) => value === '1').length,
    1,
  );
});

test('a service worker that answers without the network goes with its user, who keeps her storage', async (t) => {
  const page = await openAsAlice(t, 'alice-worker', true);
  const install = async () => {
    const tab = await openTab(page, offline);
    await tab.evaluate(`localStorage.draft ??= Math.random(); navigator.serviceWorker.register('/worker.js')`);
    const draft = await tab.evaluate('navigator.serviceWorker.ready.then(() => localStorage.draft)');
    await tab.close();
    return draft;
  };
  const draft = await install();
  await signOut(page);
  const tab = await openTab(page, offline);
  await tab.getByRole('heading', { name: `Sign in to offline.${DOMAIN}` }).waitFor();
  await tab.close();
  await signIn(page, 'alice-worker');
  await awaitSignedIn(page);
  assert.equal(await install(), draft);
  await changeUser(page, 'bob');
  assert.equal(await visitWiki(page, offline), 'bob');
});

test('a browser from before the upgrade keeps what its last user left, but only for that user', async (t) => {
  const page = await openAsAlice(t, 'alice-upgrade', true);
  const tab = await openTab(page, notes);
  await tab.evaluate(`localStorage.draft = 'draft'; document.cookie = 'id=a'`);
  await tab.close();
  for (const [user, traces] of [
    ['alice-upgrade', ['alice-upgrade', 'draft', 'id=a']],
    ['bob', ['bob']],
  ]) {
    await page.context().clearCookies({ name: /xylem-owner/ });
    await changeUser(page, user);
    assert.deepEqual(await findTraces(page, notes), traces);
  }
});

test('a share link leaves a member a member, and neither clears her data nor lends her cookies', async (t) => {
  const page = await openAsAlice(t, 'alice-member', true);
  for (const origin of [notes, elsewhere]) {
    const [link] = /https:\S+#\S+/.exec(await site.xylem(`apps share ${new URL(origin).hostname} --for 1h`));
    // At first she is signed in only to the web UI.
    assert.equal(await visitWiki(page, link), 'alice-member');
    const tab = await openTab(page, link);
    assert.equal(await readUser(tab), 'alice-member');
    await tab.evaluate(`localStorage.draft = 'draft'`);
    await setCookie(tab, 'id=a');
    await tab.close();
    await signOut(page);
    const guest = await openTab(page, link);
    assert.equal(await readUser(guest), 'a guest');
    await setCookie(guest, 'cart=guest');
    assert.deepEqual(await listCookies(guest), ['cart=guest']);
    await guest.close();
    await signIn(page, 'alice-member');
    await awaitSignedIn(page);
    assert.equal(await visitWiki(page, link), 'alice-member');
    assert.deepEqual(await findTraces(page, origin), ['alice-member', 'draft', 'id=a']);
  }
});

test("after a sign-out, single sign-on does not answer with the provider's session", async (t) => {
  const page = await openAsAlice(t, 'alice-provider');
  await WAYS['single-sign-on'](page);
  await awaitSignedIn(page);
  await signOut(page);
  await page.getByRole('button', { name: /^Continue with/ }).click();
  await page.locator('[name=login]').waitFor();
});
