/** Chromium signs in to unmodified Gitea, oauth2-proxy and express-openid-connect through the OpenID provider. */
import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { assertAccessible } from '@xylem/e2e-kit/pages';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { freeAddress, LocalOidcProvider } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { signIn } from '../web/app-site.ts';
import { startExpress, visitExpress } from './express-app.ts';
import {
  enterGitea,
  GITEA_CALLBACK,
  OAUTH2_PROXY_START,
  OpenIdSite,
  readOauth2Proxy,
  startGitea,
  startOauth2Proxy,
} from './real-apps.ts';

const pages = [];
let apps, provider;

before(async () => {
  const root = await freeAddress();
  const redirectUrl = `https://${root.replace('127.0.0.1', 'localhost')}/signed-in`;
  const client = { application_type: 'web', redirect_uris: [redirectUrl] };
  provider = await LocalOidcProvider.start(['family'], { client });
  const claims = { groupsClaim: 'groups', scopes: ['email', 'groups'] };
  const oidc = { issuer: provider.issuer, clientId: 'xylem', redirectUrl, ...claims };
  apps = await OpenIdSite.start(root, ['git', 'notes', 'public', 'strict', 'express'], { oidc });
  await apps.site.xylem('apps set public.localhost --public --title Recipes');
  await startOauth2Proxy(apps, 'notes');
  await startOauth2Proxy(apps, 'public');
  await startOauth2Proxy(apps, 'strict', '--prompt=login');
});
afterEach(() => Promise.all(pages.splice(0).map((page) => page.context().close())));
after(async () => {
  provider?.close();
  await apps?.close();
});

const press = (page, name) => page.getByRole('button', { name, exact: true }).click();
const start = (app) => apps.origin(app) + OAUTH2_PROXY_START;
const account = (user, groups = ['family']) => ({ user, email: `${user}@example.com`, groups });

async function open(url) {
  pages.push(await apps.open(url));
  return pages.at(-1);
}

/** Adds a user, who opens the URL and answers the first password prompt. */
async function openAs(url, user, groups = ['family']) {
  await apps.addUser(user, ...groups);
  const page = await open(url);
  await signIn(page, user);
  return page;
}

function authorizationUrl(app, redirect = `${apps.origin(app)}/oauth2/callback`) {
  const query = { client_id: `${app}.localhost`, redirect_uri: redirect, response_type: 'code', scope: 'openid' };
  return `${apps.origin()}/openid/authorize?${new URLSearchParams(query).toString()}`;
}

async function assertRefused(page, title, cause) {
  await page.getByRole('heading', { name: `You cannot sign in to ${title}` }).waitFor();
  assert.match(await page.getByRole('alert').innerText(), cause);
  assert.equal(new URL(page.url()).pathname, '/openid/authorize');
  await assertAccessible(page, String(cause));
}

test('with a client from the Apps page, one password opens Gitea and oauth2-proxy, until the user is disabled', async (t) => {
  const admin = await open(`${apps.origin()}/apps`);
  await signIn(admin, 'tester');
  await press(admin, 'Set up OpenID: git.localhost');
  const redirects = admin.getByLabel('Redirect addresses');
  await redirects.fill('/user/*');
  await press(admin, 'Turn on');
  await admin.getByText(/without a wildcard/).waitFor();
  await redirects.fill(`${GITEA_CALLBACK}, ${GITEA_CALLBACK}`);
  await press(admin, 'Turn on');
  await admin.getByText('Client secret').waitFor();
  await assertAccessible(admin, 'the OpenID dialog');
  const [issuer, clientId, clientSecret] = await admin.locator('dialog .copyable code').allInnerTexts();
  await press(admin, 'Close');
  await press(admin, 'OpenID is on: git.localhost');
  assert.equal(await redirects.inputValue(), apps.origin('git') + GITEA_CALLBACK);
  assert.ok(!(await admin.content()).includes(clientSecret));
  await startGitea(apps, { issuer, clientId, clientSecret });

  const settings = `${apps.origin('git')}/user/settings`;
  const page = await openAs(settings, 'ada', ['family', 'ops']);
  assert.deepEqual(await enterGitea(apps, page), { user: 'ada', email: 'ada@example.com', isAdmin: true });
  const tab = await page.context().newPage();
  const times = [];
  while (times.length < 6) {
    const startedAt = performance.now();
    await tab.goto(start('notes'), { waitUntil: 'commit' });
    assert.deepEqual(await readOauth2Proxy(tab), account('ada', ['family', 'ops']));
    times.push(Math.round(performance.now() - startedAt));
  }
  t.diagnostic(`sign-ins to oauth2-proxy took ${times.join(', ')} ms; the first also passes Xylem's own entrance`);

  const fetchSettings = () => page.evaluate(`fetch('${settings}').then(({ status }) => status)`);
  assert.equal(await fetchSettings(), 200);
  await apps.site.xylem('users disable ada');
  await eventually("Gitea's session to be refused", async () => (await fetchSettings()) === 401);
  await page.goto(settings, { waitUntil: 'commit' });
  await page.getByRole('heading', { name: 'Sign in to git.localhost' }).waitFor();
});

test('two people take turns at Gitea in one browser, and each works in an account of their own', async () => {
  const [settings, home] = [`${apps.origin('git')}/user/settings`, apps.origin()];
  await apps.addUser('ben', 'family');
  const page = await openAs(settings, 'amy');
  // The three entries must not pass for a redirect loop, even on a machine that makes them within seconds.
  await page.addInitScript(`Date.now = () => ${Date.now()}`);
  assert.equal((await enterGitea(apps, page)).user, 'amy');
  const signOut = async () => {
    await page.goto(`${home}/account`);
    await page.getByRole('navigation').getByRole('button', { name: 'Sign out', exact: true }).click();
    await page.getByRole('heading', { name: 'Sign in to Xylem' }).waitFor();
    await page.goto(settings, { waitUntil: 'commit' });
    await page.getByRole('heading', { name: 'Sign in to git.localhost' }).waitFor();
  };
  await signOut();
  await signIn(page, 'amy');
  assert.equal(await page.locator('#username').inputValue(), 'amy');

  await signOut();
  await signIn(page, 'ben');
  assert.equal((await enterGitea(apps, page)).user, 'ben');
  await page.goto(`${apps.origin('git')}/repo/create`);
  await page.locator('#repo_name').fill('notes');
  await press(page, 'Create Repository');
  await page.waitForURL(`${apps.origin('git')}/ben/notes`);
});

test('the Apps page reports a failed change of a client, and turns the client off', async () => {
  const admin = await open(`${apps.origin()}/apps`);
  await signIn(admin, 'tester');
  await press(admin, 'OpenID is on: git.localhost');
  await admin.route(/PutOpenIdClient/, (route) => route.abort());
  await press(admin, 'Replace secret: git.localhost');
  await press(admin, 'Replace secret');
  await admin.getByRole('dialog').getByText('the outcome is unknown').waitFor();
  await admin.keyboard.press('Escape');
  await press(admin, 'Turn off: git.localhost');
  await press(admin, 'Turn off');
  await admin.getByRole('button', { name: 'Set up OpenID: git.localhost' }).waitFor();
});

test("the dialogs of an app follow another administrator's changes, and check a key's name before the review", async () => {
  const admin = await open(`${apps.origin()}/apps`);
  await signIn(admin, 'tester');
  const [dialog, secret] = [admin.getByRole('dialog'), admin.getByText(/^xylem-openid\./)];
  await press(admin, 'Set up OpenID: git.localhost');
  await admin.getByLabel('Redirect addresses').fill('/mine');
  await apps.addClient('git', '/theirs');
  await press(admin, 'Turn on');
  await dialog.getByText('already has an OpenID client. To change it, use “Save”').waitFor();
  await press(admin, 'Replace secret: git.localhost');
  await press(admin, 'Replace secret');
  await secret.waitFor();
  await press(admin, 'Save');
  await dialog.getByText(/^Registered: .*\/mine$/).waitFor();
  assert.equal(await secret.count(), 1);

  await apps.site.xylem('apps openid set git.localhost --new-secret');
  await admin.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
  await dialog.getByText('Someone else has replaced the client secret.').waitFor();
  assert.equal(await secret.count(), 0);
  await admin.getByLabel('Redirect addresses').fill('/late');
  await apps.site.xylem('apps openid rm git.localhost');
  await admin.keyboard.press('Enter');
  await dialog.getByText('has no OpenID client. To create one, use “Turn on”').waitFor();
  await press(admin, 'Close');

  await press(admin, 'Share: git.localhost');
  for (const [name, refusal] of [
    ['public', 'is reserved'],
    ['Grand Ma', 'a-z, 0-9 and -'],
  ]) {
    await admin.getByLabel('Name of the key').fill(name);
    await press(admin, 'Review');
    await dialog.getByText(refusal).waitFor();
    assert.equal(await admin.locator('.confirmation').count(), 0);
  }
});

test('the first visit to an app with express-openid-connect starts one sign-in, and finishes it', async () => {
  await Promise.all([startExpress(apps, 'express'), apps.addUser('eve', 'family')]);
  assert.equal(await visitExpress(apps, 'express', 'eve'), '{"user":"eve","paths":["/","/callback","/"]}');
});

test('a public app sends a signed-out browser to the sign-in page, which names the app', async () => {
  await apps.addUser('bob', 'family');
  const page = await open(start('public'));
  await page.getByRole('heading', { name: 'Sign in to Recipes' }).waitFor();
  assert.equal(new URL(page.url()).pathname, '/openid/authorize');
  await signIn(page, 'bob');
  assert.deepEqual(await readOauth2Proxy(page), account('bob'));
});

test('a user without access, and a wrong redirect address, get a page that names the cause', async () => {
  const wrong = authorizationUrl('public', `${apps.origin('public')}/elsewhere`);
  const unregistered = /wants to return to "https:.*\/elsewhere", which is not registered/;
  await assertRefused(await open(wrong), 'Recipes', unregistered);
  const page = await openAs(start('public'), 'otto', []);
  await assertRefused(page, 'Recipes', /No rule of the policy allows public.localhost to otto/);
  await page.goto(wrong);
  await assertRefused(page, 'Recipes', unregistered);
});

test('prompt=login asks a signed-in user for the password each time', async () => {
  const page = await openAs(start('strict'), 'carol');
  const dialog = page.getByRole('dialog', { name: 'Sign in again' });
  await dialog.getByLabel('Password of carol').fill('a long password');
  assert.equal(await dialog.getByRole('button', { name: /^Continue with/ }).count(), 0);
  await press(page, 'Sign in');
  assert.deepEqual(await readOauth2Proxy(page), account('carol'));
  await page.goto(start('strict'));
  await dialog.getByRole('button', { name: 'Close' }).click();
  await assertRefused(page, 'strict.localhost', /needs a new sign-in/);
  await Promise.all([
    page.waitForRequest(/\/oauth2\/callback\?error=login_required&state=/),
    page.getByRole('link', { name: 'Back to strict.localhost' }).click(),
  ]);
});

test('single sign-on returns to the authorization request, and asks again if the app demands it', async () => {
  const page = await open(start('public'));
  const leave = () => page.getByRole('button', { name: /^Continue with/ }).click();
  const enterPassword = async (where) => {
    await where.locator('[name=login]').fill('dora');
    await where.locator('[name=password]').fill('any');
    await press(where, 'Sign-in');
  };
  await leave();
  await enterPassword(page);
  await press(page, 'Continue');
  assert.deepEqual(await readOauth2Proxy(page), { ...account('dora'), user: 'dora@example.com' });

  // From here on the provider has a session, and would answer without a question.
  await page.goto(`${authorizationUrl('public')}&prompt=login`);
  await page.locator('dialog button:focus', { hasText: /^Continue with/ }).waitFor();
  assert.equal(await page.locator('[type=password]').count(), 0);
  const [popup] = await Promise.all([page.waitForEvent('popup'), leave()]);
  await Promise.all([page.waitForRequest(/\/oauth2\/callback\?code=/), enterPassword(popup)]);

  const signedOut = await page.context().newPage();
  await signedOut.goto(apps.origin());
  await signedOut.evaluate('localStorage.clear()');
  await signedOut.goto(`${authorizationUrl('public')}&max_age=1`);
  await signedOut.getByRole('button', { name: /^Continue with/ }).click();
  await Promise.all([signedOut.waitForRequest(/\/oauth2\/callback\?code=/), enterPassword(signedOut)]);
});

test('under an mfa rule, the authorization page asks for the second factor, once', async () => {
  const { deployment } = apps.site;
  await apps.addUser('erin', 'family');
  const { out } = await deployment.administer('policy', 'get');
  const policy = out.replace(
    /^rules:\n/m,
    '$&  - { name: careful, allow: [erin], apps: [notes.localhost], mfa: 10m }\n',
  );
  const { status, err } = await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], policy);
  assert.equal(status, 0, err);
  // A phone app comes here without passing the app's entrance, which would ask first.
  const page = await open(authorizationUrl('notes'));
  await signIn(page, 'erin');
  await press(page, 'Close');
  await assertRefused(page, 'notes.localhost', /authenticator app was not set up/);
  await page.reload();
  const secret = await page.getByText(/^[A-Z2-7]{32}$/).innerText();
  await page.getByLabel('Code from your authenticator app').fill(computeTotp(secret));
  await press(page, 'Verify');
  await Promise.all([page.waitForRequest(/\/oauth2\/callback\?code=/), press(page, 'I have saved them')]);
  const tab = await page.context().newPage();
  await tab.goto(start('notes'), { waitUntil: 'commit' });
  assert.deepEqual(await readOauth2Proxy(tab), account('erin'));
});

test('oauth2-proxy needs no restart when the distrust of a stolen CA replaces the signing key', async () => {
  assert.deepEqual(await readOauth2Proxy(await openAs(start('notes'), 'fay')), account('fay'));
  await apps.distrustCa();
  assert.deepEqual(await readOauth2Proxy(await openAs(start('notes'), 'gus')), account('gus'));
});
