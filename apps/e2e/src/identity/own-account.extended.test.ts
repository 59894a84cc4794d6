/** What a user who has only apps sees while her credentials, her role and her account change, in Chromium. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Balancer } from '@xylem/harness';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';

const POLICY = `admins: [tester, group:admins]
requireMfa: [carol]
apps: { photos.localhost: app.berlin:80 }
rules:
  - { name: family, allow: [carol], apps: [photos.localhost] }
`;
const RECOVERY_CODES = /^[a-z2-7]{4}-[a-z2-7]{4}-/;

describe('the own account', () => {
  const balancer = new Balancer();
  let deployment: JoinedDeployment;
  let browser: Browser;
  let page: Page;
  let [address, password] = ['', 'a long password'];
  let codes: string[] = [];

  const press = (name: string) => page.getByRole('button', { name, exact: true }).last().click();
  const readCodes = async () => (await page.getByText(RECOVERY_CODES).innerText()).split(/\s+/);
  const clickBeside = () => page.mouse.click(5, 5);
  const verify = async (code = codes.pop() ?? ''): Promise<void> => {
    await page.getByLabel('Code from your authenticator app').fill(code);
    await press('Verify');
  };
  const typeCredentials = async (typed = password): Promise<void> => {
    await page.getByLabel('Name').fill('carol');
    await page.getByLabel('Password').fill(typed);
  };
  const signIn = async (): Promise<void> => {
    await typeCredentials();
    await press('Sign in');
    await verify();
    await page.getByText('This browser').waitFor();
  };
  const signOutInAnotherTab = async (): Promise<void> => {
    const tab = await page.context().newPage();
    await tab.goto(address);
    await tab.getByRole('button', { name: 'Sign out' }).click();
    await tab.getByRole('heading', { name: 'Sign in to Xylem' }).waitFor();
    await tab.close();
  };
  const changePassword = async (next: string): Promise<void> => {
    await press('Change password');
    await page.getByLabel('Current password').fill(password);
    await page.getByLabel('New password').fill(next);
    await page.getByLabel('Repeat the password').fill(next);
    await clickBeside();
    await press('Save');
    await page.getByText('Your password has been changed. Verify to stay signed in.').waitFor();
    password = next;
  };

  before(async () => {
    // Passkeys require a host name.
    const root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    address = `http://${root}`;
    const registry = { keys: { root }, env: {} };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
    await deployment.startRegistry();
    balancer.setBackends([(await deployment.startProxy('p1')).addresses.public]);
    const passwordFile = join(deployment.directory, 'tester.password');
    await deployment.administer('users', 'add', 'carol', '--password-file', passwordFile);
    browser = await openBrowser();
    page = await openPage(browser, []);
    await page.goto(`${address}/account`);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    balancer.close();
  });

  test('a double click signs in once, and a sign-out in another tab removes the first recovery codes', async () => {
    let attempts = 0;
    page.on('request', (request) => (attempts += Number(request.postData()?.includes(password) === true)));
    await typeCredentials();
    await page.getByRole('button', { name: 'Sign in' }).dblclick();
    await verify(computeTotp(await page.getByText(/^[A-Z2-7]{32}$/).innerText()));
    codes = await readCodes();
    assert.deepEqual([attempts, await page.getByRole('dialog').count()], [1, 1]);
    let reloads = 0;
    page.on('request', (request) => (reloads += Number(request.isNavigationRequest())));
    await signOutInAnotherTab();
    await page.getByText(RECOVERY_CODES).waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Sign in' }).waitFor();
    assert.equal(reloads, 1);
  });

  test('a used recovery code is called that', async () => {
    const [used, next] = codes.splice(0, 2);
    await typeCredentials();
    await press('Sign in');
    await verify(used);
    await press('Sign out');
    await typeCredentials();
    await press('Sign in');
    await verify(used);
    assert.doesNotMatch(await page.getByText('a recovery code that has been used').innerText(), /clock/);
    await verify(next);
    await page.getByText('8 left').waitFor();
  });

  test('new recovery codes need a confirmation, survive a click beside them, and end with the sign-in', async () => {
    await press('Create new codes: recovery codes');
    await page.getByText('The recovery codes that you have saved stop working.').waitFor();
    await press('Create new codes');
    codes = await readCodes();
    await clickBeside();
    await page.getByText('10 left').waitFor();
    assert.deepEqual(await readCodes(), codes);
    await signOutInAnotherTab();
    await page.getByText(RECOVERY_CODES).waitFor({ state: 'detached' });
    await signIn();
  });

  test('a change of password is called done, whether the code prompt is answered or closed', async () => {
    await changePassword('second password');
    await assertAccessible(page, 'the code prompt after a change of password');
    await verify();
    await page.getByText('your logins on other devices are revoked').waitFor();
    await page.getByText('8 left').waitFor();
    await changePassword('third password');
    await press('Close');
    await page.getByText('Your password has been changed. Sign in again.').waitFor();
    await signIn();
  });

  test('a user who has only apps adds a passkey with the commands that the page shows', async () => {
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    const options = { hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
    await devices.send('WebAuthn.addVirtualAuthenticator', {
      options: { protocol: 'ctap2', transport: 'internal', ...options },
    });
    await press('Add a passkey');
    await press('Continue');
    await page.getByText('a login with a code cannot approve a passkey').waitFor();
    await page.getByRole('heading', { name: 'Install the client' }).waitFor();
    await assertAccessible(page, 'a pending passkey of a user who has only apps');
    const run = async (start: RegExp, input: string, ...flags: string[]): Promise<void> => {
      const [, ...args] = (await page.getByText(start).innerText()).split(' ');
      const where = ['--identity-dir', join(deployment.directory, 'carol')];
      const { status, err } = await deployment.xylem([...args, ...flags, ...where], input);
      assert.equal(status, 0, err);
    };
    const codeFile = join(deployment.directory, 'code');
    writeFileSync(codeFile, codes.pop() ?? '', { mode: 0o600 });
    await run(/^xylem login /, password, '--password-file', '-', '--code-file', codeFile);
    await run(/^xylem passkeys approve /, '');
    await page.getByRole('button', { name: /^Remove: Chrome on/ }).waitFor();
    await press('Sign out');
    await press('Use a passkey');
    await page.getByText('This browser').waitFor();
  });

  test('the menu follows a change of role', async () => {
    const policy = page.getByRole('navigation').getByRole('link', { name: 'Policy' });
    for (const [admins, state] of [
      ['carol', 'visible'],
      ['group:admins', 'detached'],
    ] as const) {
      const set = ['policy', 'set', '-', ...deployment.adminFlags];
      const { status, err } = await deployment.xylem(set, POLICY.replace('group:admins', admins));
      assert.equal(status, 0, err);
      await policy.waitFor({ state });
    }
  });

  test('an open session learns that its account is disabled, but a wrong password does not reveal that', async () => {
    await deployment.administer('users', 'disable', 'carol');
    await page.getByText('Your account is disabled or was removed').waitFor();
    await typeCredentials('a guess');
    await press('Sign in');
    await page.getByText('incorrect user name or password').waitFor();
  });
});
