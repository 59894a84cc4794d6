/** Chromium signs in to unmodified Synapse and mod_auth_openidc, beside Gitea and oauth2-proxy. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { findDownload, freeAddress, requirePackages } from '@xylem/testkit';
import { signIn } from '../web/app-site.ts';
import {
  enterGitea,
  GITEA_CALLBACK,
  OAUTH2_PROXY_START,
  OpenIdSite,
  readOauth2Proxy,
  startGitea,
  startOauth2Proxy,
} from './real-apps.ts';

/** A page of Synapse that stands in for a Matrix client, to which a sign-in returns. */
const MATRIX_CLIENT = '/_matrix/static/';
let apps;

before(async () => {
  apps = await OpenIdSite.start(await freeAddress(), ['git', 'notes', 'matrix', 'apache']);
  await startGitea(apps, await apps.addClient('git', GITEA_CALLBACK));
  await startOauth2Proxy(apps, 'notes');
  await startSynapse(await apps.addClient('matrix', '/_synapse/client/oidc/callback'));
  await startApache(await apps.addClient('apache', '/callback'));
});
after(() => apps?.close());

async function startSynapse({ issuer, clientId, clientSecret }) {
  const program = join(await findDownload('pip:matrix-synapse[oidc]==1.163.2'), 'synapse_homeserver');
  const file = join(apps.directory, 'homeserver.yaml');
  const listener = { port: apps.port('matrix'), bind_addresses: ['127.0.0.1'], type: 'http', x_forwarded: true };
  const provider = {
    idp_id: 'xylem',
    idp_name: 'Xylem',
    issuer,
    client_id: clientId,
    client_secret: clientSecret,
    user_mapping_provider: {
      config: { localpart_template: '{{ user.preferred_username }}', email_template: '{{ user.email }}' },
    },
    attribute_requirements: [{ attribute: 'groups', value: 'ops' }],
  };
  const offline = { report_stats: false, trusted_key_servers: [], federation_domain_whitelist: [] };
  const config = {
    server_name: 'matrix.localhost',
    public_baseurl: `${apps.origin('matrix')}/`,
    listeners: [{ ...listener, resources: [{ names: ['client'] }] }],
    database: { name: 'sqlite3', args: { database: ':memory:' } },
    signing_key: `ed25519 test ${randomBytes(32).toString('base64').replace('=', '')}`,
    macaroon_secret_key: randomBytes(16).toString('hex'),
    oidc_providers: [provider],
    sso: { client_whitelist: [apps.origin('matrix') + MATRIX_CLIENT] },
    ...offline,
  };
  writeFileSync(file, JSON.stringify(config));
  await apps.serve('matrix', program, ['--config-path', file]);
}

async function startApache({ issuer, clientId, clientSecret, redirectUris }) {
  await requirePackages('apache2-bin', 'libapache2-mod-auth-openidc');
  const modules = ['mpm_event', 'authn_core', 'authz_core', 'authz_user', 'include', 'auth_openidc'];
  const shown = ['REMOTE_USER', 'OIDC_CLAIM_email', 'OIDC_CLAIM_groups'].map((name) => `<!--#echo var="${name}" -->`);
  writeFileSync(join(apps.directory, 'account'), `<h1 id="account">${shown.join(' ')}</h1>`);
  const file = join(apps.directory, 'apache.conf');
  writeFileSync(
    file,
    `${modules.map((name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`).join('\n')}
    ServerName apache.localhost
    Listen 127.0.0.1:${apps.port('apache')}
    User nobody
    Group nogroup
    PidFile apache.pid
    DefaultRuntimeDir .
    ErrorLog apache.log
    DocumentRoot .
    OIDCProviderMetadataURL ${issuer}/.well-known/openid-configuration
    OIDCClientID ${clientId}
    OIDCClientSecret ${clientSecret}
    OIDCRedirectURI ${redirectUris[0]}
    OIDCCryptoPassphrase ${randomBytes(16).toString('hex')}
    OIDCXForwardedHeaders X-Forwarded-Proto X-Forwarded-Host
    OIDCRemoteUserClaim preferred_username
    OIDCCABundlePath ${apps.certificateFile}
    <Location />
      AuthType openid-connect
      Require claim groups:family
      Options +Includes
      SetOutputFilter INCLUDES
      ForceType text/html
    </Location>\n`,
  );
  await apps.serve('apache', '/usr/sbin/apache2', ['-X', '-d', apps.directory, '-f', file]);
}

function startMatrixSignIn(page) {
  const query = new URLSearchParams({ redirectUrl: apps.origin('matrix') + MATRIX_CLIENT }).toString();
  return page.goto(`${apps.origin('matrix')}/_matrix/client/v3/login/sso/redirect?${query}`, { waitUntil: 'commit' });
}

async function readSynapse(page) {
  await page.waitForURL(({ searchParams }) => searchParams.has('loginToken'));
  return page.evaluate(async (token) => {
    const body = JSON.stringify({ type: 'm.login.token', token });
    const login = await (await fetch('/_matrix/client/v3/login', { method: 'POST', body })).json();
    const headers = { authorization: `Bearer ${login.access_token}` };
    const { threepids } = await (await fetch('/_matrix/client/v3/account/3pid', { headers })).json();
    return [login.user_id, ...threepids.map(({ address }) => address)];
  }, new URL(page.url()).searchParams.get('loginToken'));
}

async function signInEverywhere(user) {
  await apps.addUser(user, 'family', 'ops');
  const email = `${user}@example.com`;
  const page = await apps.open(`${apps.origin('git')}/user/settings`);
  await signIn(page, user);
  assert.deepEqual(await enterGitea(apps, page), { user, email, isAdmin: true });
  await page.goto(apps.origin('notes') + OAUTH2_PROXY_START, { waitUntil: 'commit' });
  assert.deepEqual(await readOauth2Proxy(page), { user, email, groups: ['family', 'ops'] });
  await startMatrixSignIn(page);
  assert.deepEqual(await readSynapse(page), [`@${user}:matrix.localhost`, email]);
  await page.goto(`${apps.origin('apache')}/account`, { waitUntil: 'commit' });
  assert.equal(await page.locator('#account').innerText(), `${user} ${email} family,ops`);
  await page.context().close();
}

test('one password opens all four apps', () => signInEverywhere('ada'));

test('Gitea and Synapse act on the absence of a group', async () => {
  await apps.addUser('bob', 'family');
  const page = await apps.open(`${apps.origin('git')}/user/settings`);
  await signIn(page, 'bob');
  assert.deepEqual(await enterGitea(apps, page), { user: 'bob', email: 'bob@example.com', isAdmin: false });
  await startMatrixSignIn(page);
  await page.getByText(/not allowed to log in/).waitFor();
});

test('no app needs a restart when the distrust of a stolen CA replaces the signing key', async () => {
  await apps.distrustCa();
  await signInEverywhere('carol');
});
