/**
 * Tests inviting a user, that user managing their own credentials, and resetting the account, in Chromium and with the
 * CLI.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Balancer } from '@xylem/harness';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `admins: [tester]
rules:
  - { name: team, allow: [group:team], leaves: ['*'], nodes: ['*'] }
`;

describe('accounts', () => {
  const balancer = new Balancer();
  let deployment: JoinedDeployment;
  let browser: Browser;
  let admin: Page;
  let carol: Page;
  let address = '';

  const asCarol = (input: string, ...args: string[]) =>
    deployment.xylem([...args, '--identity-dir', join(deployment.directory, 'carol')], input);
  const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).last().click();
  const signIn = async (page: Page, user: string, password: string): Promise<void> => {
    await page.getByLabel('Name').fill(user);
    await page.getByLabel('Password').fill(password);
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: `${user} Account` }).waitFor();
  };
  const typeNewPassword = async (password: string, repeated = password): Promise<void> => {
    await carol.getByLabel('New password').fill(password);
    await carol.getByLabel('Repeat the password').fill(repeated);
    await carol.keyboard.press('Enter');
  };

  before(async () => {
    // Passkeys require a host name.
    const root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    address = `http://${root}`;
    const registry = { keys: { root }, env: {} };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
    await deployment.startRegistry();
    balancer.setBackends([(await deployment.startProxy('p1')).addresses.public]);
    browser = await openBrowser();
    [admin, carol] = [await openPage(browser, []), await openPage(browser, [])];
    await admin.goto(`${address}/administration/users`);
    await signIn(admin, 'tester', 'a long password');
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    balancer.close();
  });

  test('an invited user sets a password once and logs in with the command shown in the web UI', async () => {
    await press(admin, 'Invite a user');
    await admin.getByLabel('Name').fill('carol');
    await admin.getByLabel('Groups').fill('team, tema');
    await admin.getByLabel('SSH logins').fill('deploy');
    await press(admin, 'Create link');
    await admin.locator('.confirmation .danger[aria-disabled=false]').click();
    const link = await admin.getByText(/\/invite#/).innerText();
    await admin.getByRole('dialog').getByText('no policy rule names group tema').waitFor();
    await assertAccessible(admin, 'link');
    await press(admin, 'Close');

    const requested: string[] = [];
    carol.on('request', (request) => requested.push(request.url().split('#')[0] ?? ''));
    await carol.goto(link);
    await typeNewPassword('first password', 'first passwort');
    await carol.getByText('The passwords do not match.').waitFor();
    await assertAccessible(carol, 'invitation');
    await typeNewPassword('first password');
    const command = await carol.getByText(/^xylem login /).innerText();
    await assertAccessible(carol, 'next-steps');
    assert.ok(![...requested, carol.url()].some((url) => url.includes(link.slice(-20))));
    const login = await asCarol('first password', ...command.split(' ').slice(1), '--password-file', '-');
    assert.equal(login.status, 0, login.err);
    const { user, groups, logins, isAdmin } = JSON.parse((await asCarol('', 'whoami', '--json')).out);
    assert.deepEqual([user, groups, logins, isAdmin], ['carol', ['team', 'tema'], ['deploy'], false]);

    await carol.goto(link);
    await carol.getByText('This link is invalid or has already been used.').waitFor();
  });

  test('a user changes the password and SSH keys in both interfaces', async () => {
    const [next, key] = [join(deployment.directory, 'next'), join(deployment.directory, 'id')];
    writeFileSync(next, 'second password\n', { mode: 0o600 });
    const passwd = ['passwd', '--password-file', '-', '--new-password-file', next];
    assert.match((await asCarol('a guess', ...passwd)).err, /the current password is incorrect/);
    assert.match(
      (await asCarol('first password', ...passwd)).err,
      /changed, and you have been logged out on your other devices/,
    );
    await carol.goto(`${address}/account`);
    await signIn(carol, 'carol', 'second password');

    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', '<b>laptop</b>', '-f', key]);
    await press(carol, 'Add an SSH key');
    await carol.getByLabel('Public key').fill(readFileSync(key, 'utf8'));
    await press(carol, 'Add');
    await carol.getByText('This is a private key.').waitFor();
    await carol.getByLabel('Public key').fill(readFileSync(`${key}.pub`, 'utf8'));
    // Simulate the response that the registry sends once the login is 15 minutes old.
    const stale = { status: 403, json: { code: 'password-required', error: 'password required' } };
    await carol.route('**/api/account', (route) => {
      const { change, currentPassword } = route.request().postDataJSON();
      return change !== undefined && currentPassword === undefined ? route.fulfill(stale) : route.continue();
    });
    await press(carol, 'Add');
    await carol.getByLabel('Current password').fill('second password');
    await press(carol, 'Confirm');
    await carol.getByText('<b>laptop</b>', { exact: true }).waitFor();
    await assertAccessible(carol, 'account');
    const [{ fingerprint }] = JSON.parse((await asCarol('', 'ssh-keys', 'ls', '--json')).out).sshKeys;

    await press(carol, 'Change password');
    await carol.getByLabel('Current password').fill('second password');
    // Delay the answer until a background request has been rejected because the old login is revoked.
    const rejected = carol.waitForResponse((response) => response.status() === 401);
    await carol.route('**/api/account', async (route) => {
      if (!route.request().postData()?.includes('set-password')) return route.continue();
      const [response] = await Promise.all([route.fetch(), rejected]);
      return route.fulfill({ response });
    });
    await typeNewPassword('third password');
    await carol.getByText('Your password has been changed').waitFor();
    assert.equal((await asCarol('', 'whoami')).status, 77);
    await asCarol('third password', 'login', '--password-file', '-');
    assert.match((await asCarol('', 'ssh-keys', 'rm', fingerprint)).err, /SSH key removed/);
  });

  test('a reset link sets a passkey that needs no approval', async () => {
    const { url } = JSON.parse((await deployment.administer('users', 'reset', 'carol', '--json')).out);
    const page = await openPage(browser, []);
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    await devices.send('WebAuthn.addVirtualAuthenticator', {
      options: {
        protocol: 'ctap2',
        transport: 'internal',
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
      },
    });
    await page.goto(url.replace('https:', 'http:'));
    await press(page, 'Create a passkey instead');
    await page.getByRole('link', { name: 'Continue to the web UI' }).click();
    await page.getByRole('link', { name: 'carol Account' }).click();
    await page.getByRole('button', { name: 'Set a password' }).waitFor();
    const { out, err } = await deployment.administer('users', 'ls');
    assert.match(out, /^carol +active +team, tema +passkey +deploy +.* ago +passkey$/m);
    assert.match(err, /^warning: no policy rule names group tema/);
  });

  test('removing the last administrator is preceded by a warning', async () => {
    await deployment.administer('users', 'add', 'dave', '--no-password');
    await admin.reload();
    await admin.getByText('dave has no way to sign in').waitFor();
    await admin.getByRole('row', { name: /^dave .*never/ }).waitFor();
    await assertAccessible(admin, 'users');
    await press(admin, 'Change tester');
    await press(admin, 'Remove: tester');
    await admin.getByText('tester is the last administrator').waitFor();
    await press(admin, 'Cancel');
    assert.match((await deployment.administer('users', 'rm', 'tester')).err, /tester is the last administrator/);
  });
});
