/** Tests the administration screens in a real browser, against a real registry, root proxy and agent. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, describe, test } from 'node:test';
import { addSampleServers } from '@xylem/harness';
import { LocalOidcProvider } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import {
  PASSWORD,
  populateSmallFleet,
  publishEcho,
  requireFreshSignIn,
  signInAs,
  startSmallFleet,
} from '@xylem/e2e-kit/small-fleet';
import type { SmallFleet } from '@xylem/e2e-kit/small-fleet';

describe('the console of a fleet', () => {
  let fleet: SmallFleet;
  let provider: LocalOidcProvider;
  let browser: Browser;
  let page: Page;
  let origin = '';
  const problems: string[] = [];

  const press = (name: string, on = page): Promise<void> => on.getByRole('button', { name, exact: true }).click();
  const follow = (name: string): Promise<void> => page.getByRole('link', { name, exact: true }).first().click();
  const list = async (...args: string[]): Promise<string> => (await fleet.deployment.administer(...args)).out;
  /** Returns the arguments that a shell makes of the command in the open dialog, and closes the dialog. */
  const takeCommand = async (): Promise<string[]> => {
    const command = await page.locator('dialog code').innerText();
    await press('Close');
    const words = execFileSync('sh', ['-c', `xylem() { printf '%s\\n' "$@"; }; ${command}`], { encoding: 'utf8' });
    return words.trimEnd().split('\n');
  };

  before(async () => {
    provider = await LocalOidcProvider.start([], { client: { redirect_uris: ['http://127.0.0.1/signed-in'] } });
    const oidc = { issuer: provider.issuer, clientId: 'xylem', userClaim: 'email', scopes: ['openid', 'email'] };
    fleet = await startSmallFleet((root) => ({ root, oidc }));
    await populateSmallFleet(fleet);
    origin = `http://${fleet.root}`;
    browser = await openBrowser();
    page = await openPage(browser, problems);
    await addSampleServers(page, 197);
    await signInAs(page, origin, 'tester');
  });
  after(async () => {
    provider.close();
    await fleet.deployment.close();
    await browser.close();
  });

  test('shows each of 200 machines in one row, with its name once', async () => {
    await page.getByText('at 200 sites').waitFor();
    await page.locator('li[aria-setsize="200"]').first().waitFor();
    await page.getByRole('searchbox').fill('stg-db echo');
    const row = page.locator('.site-row', { hasText: 'stg-db' });
    assert.equal((await row.innerText()).split('stg-db').length, 2);
    await row.getByRole('link').click();
    await page.getByRole('heading', { name: 'stg-db', exact: true }).waitFor();
    await openScreen(page, 'Sites', 'Machines 1 waiting');
    await page.getByLabel('Search machines').fill('stg-db');
    await page.getByRole('row', { name: 'stg-db Online' }).waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /leaf\/|agent\//);
  });

  test('leads from the overview to what needs attention', async () => {
    await follow('Overview');
    await page.getByText('1 administrator has no second factor').waitFor();
    await assertAccessible(page, 'overview');
    assert.doesNotMatch(await page.locator('.attention').innerText(), /could not run|stg-cache\/stg-cache/);
    await page.getByRole('link', { name: '7 machines are offline' }).click();
    await page.getByRole('row', { name: /^stg-cache / }).waitFor();
    await page.goBack();
    await page.getByRole('link', { name: '1 machine waits for approval' }).click();
    await page.getByRole('button', { name: /^Deny: / }).click();
    await page.locator('dialog .danger[aria-disabled=false]').click();
    await page.getByRole('link', { name: 'Machines', exact: true }).waitFor();
    await openScreen(page, 'Settings', 'Upgrades');
    await page.getByRole('row', { name: /^stg-db \S+ Up to date/ }).waitFor();
  });

  test('labels the selected machines after one fresh sign-in, and keeps the one that failed selected', async () => {
    await openScreen(page, 'Sites 7 offline');
    await page.getByRole('searchbox').fill('stg-cache');
    await page.getByLabel('Select stg-cache', { exact: true }).focus();
    await page.keyboard.press('Space');
    await page.getByRole('searchbox').fill('stg-db');
    await page.getByLabel('Select stg-db', { exact: true }).check();
    await page.getByRole('searchbox').fill('stg');
    await press('Edit labels');
    await page.getByLabel('Labels to set').fill('tier=backend');
    await requireFreshSignIn(page, 'UpdateLabels');
    await press('Apply');
    await page.getByLabel('Password of tester').fill('a guess');
    await press('Sign in');
    await page.getByText('incorrect user name or password').waitFor();
    await page.getByLabel('Password of tester').fill(PASSWORD);
    await press('Sign in');
    await page.getByText('Updated 1 of 2 sites').waitFor();
    assert.match(await page.getByRole('list', { name: 'Results' }).innerText(), /^stg-db\s.*tier/);
    assert.match(await list('labels', 'ls'), /stg-cache +\* +tier=backend/);
    assert.match(problems.splice(0).join('\n'), /^.* 400 .*UpdateLabels$/);
    await press('Done');
    await page.getByText('1 selected').waitFor();
  });

  test('removes only the selected machines that the filters show', async () => {
    // stg-db is still selected, but these filters hide it.
    await page.getByLabel('Status').selectOption('offline');
    await page.getByRole('searchbox').fill('stg-cache');
    await page.getByLabel('Label', { exact: true }).selectOption('tier=backend');
    await page.getByLabel('Select all listed sites').check();
    await press('Remove…');
    await page.getByRole('dialog', { name: 'Remove 1 site?' }).locator('.danger[aria-disabled=false]').click();
    await page.getByText('Removed 1 site').waitFor();
    await press('Done');
    assert.deepEqual((await list('sites', 'ls')).match(/^stg-\w+/gm), ['stg-db', 'stg-web']);
  });

  test('says what a group of approvers is for, and changes its members', async () => {
    await follow('Users');
    await follow('bob');
    await page.getByRole('row', { name: /^Approves requests Rule production/ }).waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /grants bob nothing/);
    await assertAccessible(page, 'a user');
    await follow('leads');
    await press('Add a member');
    await page.getByRole('dialog').getByLabel('User').fill('dana');
    await press('Add');
    await page.getByText('approving requests under rule production').waitFor();
    await page.locator('dialog .danger[aria-disabled=false]').click();
    await press('Remove: bob');
    await page.locator('dialog .danger[aria-disabled=false]').click();
    await page.getByRole('rowheader', { name: 'bob' }).waitFor({ state: 'detached' });
    assert.match(await list('users', 'ls'), /dana .*leads/);
  });

  test('shows commands that the CLI accepts, and lists what they create', async () => {
    await openScreen(page, 'Settings', 'Workloads');
    await press('Add a service account');
    assert.match(await page.locator('.command-form').innerText(), /^This dialog only builds a command.*because/);
    await page.getByLabel('Name').fill('backup');
    await page.getByRole('textbox', { name: 'Groups' }).fill(`deploy, Bob's team`);
    await list(...(await takeCommand()));
    await press('Add a workload rule');
    await page.getByLabel('Name').fill('nightly');
    await page.getByLabel('Issuer').fill('https://127.0.0.1:1');
    await page.getByLabel('Required claims').fill('repository=acme/backup ref=refs/tags/*');
    await page.getByLabel('Logs in as service account').fill('backup');
    await list(...(await takeCommand()));
    await page.getByRole('button', { name: /^Rotate: / }).click();
    await list(...(await takeCommand()));
    await page.reload();
    await page.getByRole('link', { name: "Bob's team" }).waitFor();
    await page.getByText('ref = refs/tags/*').waitFor();
    await page
      .getByRole('button', { name: /^Revoke: / })
      .nth(1)
      .waitFor();
    await page.goto(`${origin}/administration/tokens`);
    await press('Create a fleet token');
    await page.getByLabel('Site names').fill('kiosk-{id}');
    await page.getByLabel('Remove a device after').check();
    await list(...(await takeCommand()));
    await page.reload();
    await page.getByRole('row', { name: /^kiosk-\{id\} Needs approval · Removed after 10 min.*0 of 100/ }).waitFor();
    await publishEcho(fleet);
    await openScreen(page, 'Apps', 'Published ports');
    await press('Stop: 20001');
    assert.deepEqual(await takeCommand(), ['publish', 'rm', '20001']);
    await press('Revoke: phone');
    assert.deepEqual(await takeCommand(), ['publish', 'rm', 'ci.apps.example', '--key', 'phone']);
    assert.deepEqual(problems, []);
  });

  test("shows other users neither the mesh, a root proxy's name, nor the ports that others published", async () => {
    const own = await openPage(browser, problems);
    await signInAs(own, origin, 'dana');
    assert.doesNotMatch(await own.locator('.frame').innerText(), /Mesh|Overview|Settings|p1/);
    await own.getByRole('link', { name: 'stg-db', exact: true }).click();
    await own.getByText('Connected now').waitFor();
    assert.doesNotMatch(await own.locator('main').innerText(), /\bp1\b/);
    await openScreen(own, 'Apps', 'Published ports');
    await own.getByText('Nothing is published').waitFor();
    await own.goto(`${origin}/mesh`);
    await own.getByText('This page is for administrators and auditors').waitFor();
    assert.deepEqual(problems, []);
  });

  test('keeps a dialog while single sign-on runs in a second window, and when the sign-in is cancelled', async () => {
    const own = await openPage(browser, []);
    await own.goto(`${origin}/administration/users`);
    await own.getByRole('button', { name: /^Continue with/ }).click();
    await own.locator('[name=login]').fill('erin');
    await own.locator('[name=password]').fill('x');
    await own.locator('[type=submit]').click();
    await own.locator('[type=submit]').click();
    await press('Add a user', own);
    await own.getByLabel('Name').fill('frank');
    await requireFreshSignIn(own, 'PutUser');
    await press('Add', own);
    await own.getByRole('dialog', { name: 'Sign in again' }).waitFor();
    await own.keyboard.press('Escape');
    await own.getByRole('dialog').getByText('it needs a recent sign-in').waitFor();
    assert.equal(await own.getByLabel('Name').inputValue(), 'frank');
    await press('Add', own);
    const opened = own.context().waitForEvent('page');
    await own.getByRole('button', { name: /^Continue with/ }).click();
    const window = await opened;
    // The provider still has a session, so it shows this form only because it was told to ask again.
    await window.locator('[name=login]').fill('erin');
    await window.locator('[name=password]').fill('x');
    await window.locator('[type=submit]').click();
    await window.locator('[name=login]').waitFor({ state: 'detached' });
    // The provider asks a native client's user for consent each time.
    window
      .locator('[type=submit]')
      .click()
      .catch(() => undefined);
    await own.getByRole('heading', { name: 'User frank added' }).waitFor();
  });
});
