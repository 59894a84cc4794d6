/** Tests single sign-on with a confidential client and one redirect URI, on real processes. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Balancer } from '@xylem/harness';
import { userKey } from '@xylem/pki';
import { LocalOidcProvider, SshKeys, etcdctl, simulateBrowserLogin } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { startCliLogin, startWebLogin } from '@xylem/e2e-kit/single-sign-on';

const SECRET = 'known-only-to-the-registry';

describe('single sign-on through the registry', () => {
  const balancer = new Balancer();
  let deployment: JoinedDeployment;
  let provider: LocalOidcProvider;
  let [root, origin] = ['', ''];

  before(async () => {
    root = `127.0.0.1:${await balancer.listen('127.0.0.1:0')}`;
    origin = `http://${root}`;
    const redirectUrl = `${origin}/signed-in`;
    const client = {
      application_type: 'web',
      client_secret: SECRET,
      token_endpoint_auth_method: 'client_secret_basic',
      redirect_uris: [redirectUrl],
    };
    provider = await LocalOidcProvider.start(['ops'], { client, configuration: { conformIdTokenClaims: true } });
    const claims = { groupsClaim: 'groups', scopes: ['email', 'groups'] };
    const oidc = { issuer: provider.issuer, clientId: 'xylem', clientSecretEnv: 'OIDC_SECRET', redirectUrl, ...claims };
    const registry = { keys: { root, oidc }, env: { OIDC_SECRET: SECRET } };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, registry });
    await deployment.startRegistry();
    balancer.setBackends([(await deployment.startProxy('p1')).addresses.public]);
  });
  after(async () => {
    await deployment.close();
    balancer.close();
    provider.close();
  });

  test("the CLI receives the code through the web UI's redirect URI", async (t) => {
    const login = await startCliLogin(t, deployment, root);
    assert.match(await simulateBrowserLogin(login.url, 'dora'), /You can close this window/);
    const { status, err } = await login.result;
    assert.equal(status, 0, err);
    assert.match((await deployment.administer('users', 'ls')).out, /dora@example\.com +active +ops \(single sign-on\)/);
    assert.ok(!`${err}${await (await fetch(`${origin}/api/ways`)).text()}`.includes(SECRET));
  });

  test("a link opened on another machine gives the code only to that machine's user, who may paste it", async (t) => {
    const login = await startCliLogin(t, deployment, root, { inTerminal: true });
    const returned = await simulateBrowserLogin(login.url, 'erin', origin);
    const redirected = await fetch(returned, { redirect: 'manual' });
    const loopback = redirected.headers.get('location') ?? '';
    assert.match(loopback, /^http:\/\/127\.0\.0\.1:\d+\/callback\?code=/);
    assert.ok(login.isWaiting());
    assert.doesNotMatch((await deployment.administer('users', 'ls')).out, /erin/);
    login.paste('not an address');
    login.paste(loopback);
    const { status, err } = await login.result;
    assert.equal(status, 0, err);
    assert.match(err, /that is not the address for this login[^]*logged in as erin@example\.com/);
  });

  test('the redirect URI leads nowhere but to an unprivileged loopback port', async () => {
    const random = 'a'.repeat(43);
    for (const port of ['22', '1023', '65536', '8080@other.test', '']) {
      const response = await fetch(`${origin}/signed-in?code=c&state=cli_${port}_${random}`, { redirect: 'manual' });
      assert.deepEqual([response.status, response.headers.get('location')], [200, null], port);
      await response.arrayBuffer();
    }
  });

  test('only the browser that started a web sign-in can finish it', async () => {
    const login = await startWebLogin(origin);
    const returned = await simulateBrowserLogin(login.url, 'dora', origin);
    const elsewhere = await login.finish(returned, '');
    assert.equal(elsewhere.status, 401);
    assert.match(elsewhere.text, /started in another browser/);
    assert.equal((await login.finish(returned)).status, 200);
    assert.equal((await login.finish(returned)).status, 401);
  });

  test('the gateway refuses an SSH key 58 days after the last sign-on, and says how to renew it', async (t) => {
    const signOn = async (): Promise<void> => {
      const login = await startWebLogin(origin);
      assert.equal((await login.finish(await simulateBrowserLogin(login.url, 'fred', origin))).status, 200);
    };
    const [keys, user] = [new SshKeys(), 'fred@example.com'];
    t.after(() => keys.close());
    keys.create('key');
    await signOn();
    await deployment.administer('users', 'set', user, '--add-ssh-key', keys.path('key.pub'));
    const stored = await etcdctl(deployment.storeEndpoint, ['get', '--print-value-only', userKey(user)]);
    const record = JSON.parse(stored.stdout);
    record.external.confirmedAtMs -= 58 * 86_400_000;
    await etcdctl(deployment.storeEndpoint, ['put', userKey(user)], JSON.stringify(record));
    const options = ['BatchMode=yes', 'IdentitiesOnly=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null'];
    const args = [
      '-F',
      'none',
      ...options.map((each) => `-o${each}`),
      '-i',
      keys.path('key'),
      `ssh://any@${root}`,
      'true',
    ];
    const connect = (): Promise<string> => promisify(execFile)('ssh', args).then(({ stderr }) => stderr, String);
    await eventually(connect, /your SSH key has lapsed.*; to renew it, use single sign-on at [^]*Permission denied/);
    await signOn();
    await eventually(connect, /no node specified/);
  });

  test("the CLI and the web UI show the provider's error", async (t) => {
    const denial = (url: string): string =>
      `${origin}/signed-in?error=access_denied&error_description=Not+assigned.&state=${new URL(url).searchParams.get('state')}`;
    const expected = /the OpenID provider refused the login: access_denied: Not assigned\./;
    const cli = await startCliLogin(t, deployment, root);
    await (await fetch(denial(cli.url))).text();
    const { status, err } = await cli.result;
    assert.equal(status, 77);
    assert.match(err, expected);
    const web = await startWebLogin(origin);
    assert.match((await web.finish(denial(web.url))).text, expected);
  });
});
