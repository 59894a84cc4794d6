/** Tests second factors that an OpenID provider vouches for, and what happens when a factor becomes too old. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { Balancer, childEnvironment } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { LocalOidcProvider, freeAddress, simulateBrowserLogin } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { startCliLogin } from '@xylem/e2e-kit/single-sign-on';
import { computeTotp } from '@xylem/e2e-kit/totp';

const HOUR_SECONDS = 3_600;

function policyWith(maxAge: string): string {
  return `requireMfa: [group:staff]
apps: { wiki.localhost: 'wiki.berlin:80' }
rules: [{ name: sensitive, allow: [everyone], leaves: [berlin], nodes: ['*'], mfa: ${maxAge} }]
`;
}

interface ProviderContext {
  readonly oidc: {
    readonly session?: { amr?: string[]; loginTs?: number };
    readonly result?: { readonly login?: object };
  };
}

describe('renewing a second factor', () => {
  const balancer = new Balancer();
  const wiki = createServer((request, response) =>
    response.setHeader('content-type', 'text/html').end(`<h1>wiki ${request.url === '/page' ? 'page' : 'home'}</h1>`),
  );
  let deployment: JoinedDeployment;
  let provider: LocalOidcProvider;
  let proxy: JoinedProxy;
  let browser: Browser;
  let [root, appUrl] = ['', ''];
  /** How far the provider backdates a login. */
  let loginAgeSeconds = 0;

  /** The provider verifies a second factor of every user except `single`. */
  function findAccount({ oidc: { session, result } }: ProviderContext, id: string): object {
    if (session !== undefined && result?.login !== undefined) {
      session.amr = id === 'single' ? ['pwd'] : ['pwd', 'otp'];
      if (loginAgeSeconds > 0) session.loginTs = Math.floor(Date.now() / 1_000) - loginAgeSeconds;
      // This leaves auth_time out of the ID token.
      if (id === 'undated') delete session.loginTs;
    }
    const claims = { sub: id, email: `${id}@example.com`, email_verified: true, groups: ['staff'] };
    return { accountId: id, claims: () => claims };
  }

  async function logIn(t: TestContext, user: string, ...extraFlags: string[]) {
    const { url, result, identityDir } = await startCliLogin(t, deployment, root.replace('localhost', '127.0.0.1'), {
      extraFlags,
    });
    await simulateBrowserLogin(url, user);
    return { ...(await result), query: new URL(url).searchParams, own: ['--identity-dir', identityDir] };
  }

  const connectArgs = (own: string[]): string[] => ['connect', 'echo.berlin:7', '--root', root, ...own];
  const connect = (own: string[]) => deployment.xylem(connectArgs(own), 'hello');
  const press = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).last().click();
  const claims = (count: number) =>
    deployment.recorder.until(
      'a claim',
      () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[count - 1],
      60_000,
    );

  async function setMaxAge(maxAge: string): Promise<void> {
    const file = join(deployment.directory, 'next.yaml');
    writeFileSync(file, policyWith(maxAge));
    await deployment.administer('policy', 'set', file);
  }

  async function logInAtProvider(page: Page, user: string): Promise<void> {
    await page.locator('[name=login]').fill(user);
    await page.locator('[name=password]').fill('any');
    await press(page, 'Sign-in');
  }

  async function openApp(): Promise<Page> {
    const page = await openPage(browser, []);
    // The provider's pages import a web font.
    await page.route(/^https:/, (route) => route.abort());
    await page.goto(appUrl);
    return page;
  }

  before(async () => {
    const port = await balancer.listen('127.0.0.1:0');
    [root, appUrl] = [`localhost:${port}`, `http://wiki.localhost:${port}/page`];
    const redirectUrl = `http://${root}/signed-in`;
    provider = await LocalOidcProvider.start([], {
      client: { application_type: 'web', redirect_uris: [redirectUrl] },
      claims: { amr: undefined, auth_time: undefined },
      configuration: { findAccount },
    });
    const groups = { groupsClaim: 'groups', scopes: ['email', 'groups'] };
    const oidc = { issuer: provider.issuer, clientId: 'xylem', redirectUrl, ...groups };
    const registry = { keys: { root, oidc }, env: {} };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: policyWith('10m'), registry });
    [browser] = await Promise.all([openBrowser(), deployment.startRegistry()]);
    proxy = await deployment.startProxy('p1');
    balancer.setBackends([proxy.addresses.public]);
    const address = await freeAddress();
    await once(wiki.listen(Number(address.split(':')[1]), '127.0.0.1'), 'listening');
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root, { nodes: [{ name: 'wiki', port: 80, address }] });
    await claims(1);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    for (const server of [balancer, provider, wiki]) server.close();
  });

  test('the CLI asks only the user whose provider does not vouch for a factor', async (t) => {
    const [vouched, single] = await Promise.all([logIn(t, 'dora'), logIn(t, 'single')]);
    assert.equal(vouched.status, 0, vouched.err);
    assert.equal(vouched.query.get('prompt'), null);
    assert.equal((await connect(vouched.own)).out, 'hello');
    assert.equal(single.status, 77);
    assert.match(single.err, /cannot set up a second factor without a terminal/);
  });

  test("the CLI names the command that renews the provider's factor", async (t) => {
    loginAgeSeconds = HOUR_SECONDS;
    const { own } = await logIn(t, 'dora').finally(() => (loginAgeSeconds = 0));
    const [refused, verified] = await Promise.all([connect(own), deployment.xylem(['mfa', 'verify', ...own])]);
    assert.match(refused.err, /second factor required/);
    assert.equal(verified.status, 77);
    assert.match(verified.err, /must verify your second factor again; run: xylem login --oidc --reauthenticate/);
    const renewed = await logIn(t, 'dora', '--reauthenticate');
    assert.equal(renewed.query.get('max_age'), '0');
    assert.equal((await connect(renewed.own)).out, 'hello');
  });

  test('a factor without auth_time satisfies requireMfa, and a rule sends the user back to the provider', async (t) => {
    const { status, err, own } = await logIn(t, 'undated');
    assert.equal(status, 0, err);
    assert.equal((await connect(own)).status, 77);
    assert.match((await deployment.xylem(['mfa', 'verify', ...own])).err, /xylem login --oidc --reauthenticate/);
  });

  test('the web UI sends a user with an old factor back to the provider, and then to the app', async () => {
    loginAgeSeconds = HOUR_SECONDS;
    const page = await openApp();
    await press(page, /^Continue with/);
    await logInAtProvider(page, 'erin');
    await press(page, 'Continue');
    await page.getByText('must verify your second factor again').waitFor();
    await assertAccessible(page, 'reauthenticate');
    loginAgeSeconds = 0;
    await press(page, 'Sign in again');
    // The provider still has a session, so it shows this form only because of max_age.
    await logInAtProvider(page, 'erin');
    await page.getByRole('heading', { name: 'wiki page' }).waitFor();
  });

  test('a web app needs a factor, and asks again once it is too old', async (t) => {
    loginAgeSeconds = 0;
    const page = await openApp();
    const enterCode = async (code: string): Promise<void> => {
      await page.getByLabel('Code from your authenticator app').fill(code);
      await press(page, 'Verify');
    };
    await press(page, /^Continue with/);
    await logInAtProvider(page, 'single');
    await press(page, 'Continue');
    const secret = await page.getByText(/^[A-Z2-7]{32}$/).innerText();
    await enterCode(computeTotp(secret));
    await press(page, 'I have saved them');
    await page.getByRole('heading', { name: 'wiki page' }).waitFor();
    t.after(() => setMaxAge('10m'));
    await setMaxAge('1s');
    while ((await page.evaluate("fetch('/').then(({ status }) => status)")) !== 403) await page.waitForTimeout(200);
    await page.reload();
    await page.getByLabel('Code from your authenticator app').waitFor();
    await setMaxAge('10m');
    await enterCode(computeTotp(secret, 1));
    await page.getByRole('heading', { name: 'wiki page' }).waitFor();
  });

  test('a connection resumes on another root proxy although its factor has become too old', async (t) => {
    const [{ own }, second] = await Promise.all([logIn(t, 'dora'), deployment.startProxy('p2')]);
    const [program, ...args] = [...deployment.program, ...connectArgs(own)];
    const child = spawn(program, args, { env: { ...childEnvironment(), HOME: deployment.directory } });
    t.after(() => child.kill('SIGKILL'));
    let err = '';
    child.stderr.on('data', (chunk) => (err += String(chunk)));
    const replies = child.stdout[Symbol.asyncIterator]();
    const assertEchoes = async (text: string): Promise<void> => {
      child.stdin.write(text);
      assert.equal(String((await replies.next()).value), text, err);
    };
    await assertEchoes('before');
    balancer.setBackends([proxy.addresses.public, second.addresses.public]);
    await Promise.all([claims(2), setMaxAge('1s')]);
    while ((await connect(own)).status === 0) await assertEchoes('meanwhile');
    proxy.service.kill('SIGKILL');
    await proxy.service.exited;
    await assertEchoes('after');
    assert.doesNotMatch(err, /second factor/);
    assert.match((await connect(own)).err, /requires verification within the last 1s/);
  });
});
