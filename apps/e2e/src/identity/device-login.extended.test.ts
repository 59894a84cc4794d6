/** Tests `xylem login` with a link and a code, approved in Chromium through a balancer in front of two root proxies. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { Balancer, childEnvironment } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { LocalOidcProvider } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';

const PASSWORD = 'a long password';
const POLICY = `requireMfa: [carol]
rules:
  - { name: protected, allow: [carol, paula], leaves: [berlin], nodes: [echo], mfa: 10m }
  - { name: open, allow: [tester, dora@example.com], leaves: [berlin], nodes: [echo] }
`;

const press = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).click();

describe('login with a code', () => {
  const balancer = new Balancer();
  let deployment: JoinedDeployment;
  let provider: LocalOidcProvider;
  let browser: Browser;
  let [root, pin] = ['', ''];

  before(async () => {
    root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    const redirectUrl = `http://${root}/signed-in`;
    provider = await LocalOidcProvider.start([], { client: { redirect_uris: [redirectUrl] } });
    const oidc = { issuer: provider.issuer, clientId: 'xylem', redirectUrl, scopes: ['email'] };
    const registry = { keys: { root, oidc }, env: {} };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy: POLICY,
      registry,
      isAudited: true,
    });
    await deployment.startRegistry();
    const proxies = [await deployment.startProxy('p1'), await deployment.startProxy('p2')];
    balancer.setBackends(proxies.map(({ addresses }) => addresses.public));
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root);
    const added = await deployment.xylem(
      ['users', 'add', 'carol', '--password-file', '-', ...deployment.adminFlags],
      PASSWORD,
    );
    pin = /sha256:\w+/.exec(added.out)?.[0] ?? '';
    browser = await openBrowser();
    const { recorder } = deployment;
    await recorder.until('two claims', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[1], 60_000);
  });
  after(async () => {
    await browser.close();
    await deployment.close();
    balancer.close();
    provider.close();
  });

  /** Starts `xylem login` in a pseudo-terminal on a machine without a display, and waits for its link and code. */
  async function startLogin(t: TestContext, ...flags: string[]) {
    const directory = mkdtempSync(join(deployment.directory, 'device-'));
    const words = [...deployment.program, 'login', '--root', root, '--pin', pin, '--identity-dir', directory, ...flags];
    const env = { ...childEnvironment(), HOME: deployment.directory, DISPLAY: '', WAYLAND_DISPLAY: '', BROWSER: '' };
    const child = spawn('script', ['-qec', `exec '${words.join("' '")}'`, '/dev/null'], { env });
    t.after(() => child.kill('SIGKILL'));
    let output = '';
    const shown = Promise.withResolvers<string[]>();
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output += text;
      const match = /(http\S+)\s+and enter the code:\s+(\w{4}-\w{4})/.exec(output);
      if (match !== null) shown.resolve(match);
    });
    const result = once(child, 'close').then(() => ({ status: child.exitCode, output }));
    const [, url = '', code = ''] = await Promise.race([shown.promise, result.then(() => assert.fail(output))]);
    const assertLoggedIn = async (user: string): Promise<void> => {
      assert.equal((await result).status, 0, output);
      assert.ok(output.includes(`logged in as ${user} `), output);
      const { out, err } = await deployment.xylem(
        ['connect', 'echo.berlin:7', '--root', root, '--identity-dir', directory],
        'hello',
      );
      assert.equal(out, 'hello', err);
    };
    return { url, code, result, assertLoggedIn };
  }

  async function enterCode(page: Page, { url, code }: { url: string; code: string }): Promise<void> {
    await page.goto(url);
    await page.getByLabel('Code shown in your terminal').fill(code);
    await press(page, 'Continue');
  }

  async function enterPassword(page: Page, user: string, password = PASSWORD): Promise<void> {
    await page.getByLabel('Name').fill(user);
    await page.getByLabel('Password').fill(password);
    await press(page, 'Approve with a password');
  }

  test('a password approves the machine that the page names, and the browser gets no session', async (t) => {
    const [login, page] = await Promise.all([startLogin(t), openPage(browser, [])]);
    await enterCode(page, { ...login, code: 'BBBB-BBBB' });
    await page.getByText('The code is incorrect. Check it against your terminal').waitFor();
    await assertAccessible(page, 'code');
    await enterCode(page, { ...login, code: login.code.toLowerCase() });
    await page.getByText(hostname(), { exact: true }).waitFor();
    await page.getByText('127.0.0.1, the same network as this browser').waitFor();
    await assertAccessible(page, 'review');
    await enterPassword(page, 'tester', 'a wrong password');
    await page.getByText('incorrect user name or password').waitFor();
    await enterPassword(page, 'tester');
    await page.getByRole('heading', { name: 'Login approved' }).waitFor();
    await login.assertLoggedIn('tester');
    assert.deepEqual(await page.context().cookies(), []);
    assert.match(readFileSync(join(deployment.directory, 'r1.audit'), 'utf8'), /"user\.device-login".*"user\/tester"/);
    await enterCode(page, login);
    await page.getByText('The code has already been used').waitFor();
  });

  test('a required second factor is asked for, and satisfies a rule on the machine', async (t) => {
    const [login, page] = await Promise.all([startLogin(t, '--device', '--user', 'carol'), openPage(browser, [])]);
    await enterCode(page, login);
    await enterPassword(page, 'carol');
    const uri = await page.getByRole('link', { name: 'open it on this device' }).getAttribute('href');
    const secret = new URL(uri ?? '').searchParams.get('secret') ?? '';
    await page.getByLabel('Code from your authenticator app').fill(computeTotp(secret));
    await press(page, 'Verify');
    await press(page, 'I have saved them');
    await login.assertLoggedIn('carol');
  });

  test('a passkey approves, and counts as a second factor', async (t) => {
    const page = await openPage(browser, []);
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    const verifies = { hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
    await devices.send('WebAuthn.addVirtualAuthenticator', {
      options: { protocol: 'ctap2', transport: 'internal', ...verifies },
    });
    const { out } = await deployment.administer('users', 'invite', 'paula');
    await page.goto(/http\S+/.exec(out)?.[0].replace('https:', 'http:') ?? '');
    await press(page, 'Create a passkey instead');
    await page.getByRole('link', { name: 'Continue to the web UI' }).waitFor();
    const login = await startLogin(t, '--device');
    await enterCode(page, login);
    await press(page, 'Approve with a passkey');
    await login.assertLoggedIn('paula');
  });

  test('--oidc uses a code on a machine without a browser, and single sign-on approves', async (t) => {
    const [login, page] = await Promise.all([startLogin(t, '--oidc'), openPage(browser, [])]);
    // The provider's development pages import a web font.
    await page.route(/fonts\.googleapis\.com/, (route) => route.abort());
    await enterCode(page, login);
    await press(page, /^Approve with 127/);
    await page.locator('[name=login]').fill('dora');
    await page.locator('[name=password]').fill('any');
    await press(page, 'Sign-in');
    await press(page, 'Continue');
    await page.getByRole('heading', { name: 'Login approved' }).waitFor();
    await login.assertLoggedIn('dora@example.com');

    // After a sign-out, the provider's session may be the previous user's.
    await page.evaluate(`localStorage.setItem('xylem-signed-out', '')`);
    await enterCode(page, await startLogin(t, '--oidc'));
    await press(page, /^Approve with 127/);
    await page.locator('[name=login]').waitFor();
  });

  test('denying ends the command', async (t) => {
    const [login, page] = await Promise.all([startLogin(t), openPage(browser, [])]);
    await enterCode(page, login);
    await press(page, 'Deny');
    await page.getByRole('heading', { name: 'Login denied' }).waitFor();
    const { status, output } = await login.result;
    assert.equal(status, 77);
    assert.match(output, /xylem: the login was denied in the web UI/);
  });
});
