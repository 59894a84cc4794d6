/** In Chromium: the ways in which common apps use the OpenID provider, and what an administrator sees if one goes wrong. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { assertAccessible } from '@xylem/e2e-kit/pages';
import { freeAddress } from '@xylem/testkit';
import * as openid from 'openid-client';
import { signIn } from '../web/app-site.ts';
import { OpenIdSite } from './real-apps.ts';
import { fetchThrough } from './relying-party.ts';

const HOST = 'notes.localhost';
let apps, upstream, page, client, root;

const formatUrl = (path, query) => `${client.issuer}/${path}?${new URLSearchParams(query).toString()}`;
const parameters = (more = {}) => ({
  ...{ client_id: HOST, redirect_uri: client.redirectUris[0], response_type: 'code', scope: 'openid' },
  ...more,
});
/** Resolves with the request that the app received at a path. */
async function arrive(path) {
  await page.waitForURL((url) => url.origin === apps.origin('notes') && url.pathname === path);
  return JSON.parse(await page.locator('pre').innerText());
}
async function authorize(more, path = '/callback') {
  await page.goto(formatUrl('authorize', parameters(more)), { waitUntil: 'commit' });
  return arrive(path);
}
async function redeem(code, more = {}) {
  const fields = { grant_type: 'authorization_code', client_secret: client.clientSecret, code, ...more };
  const body = new URLSearchParams(parameters(fields));
  return (await fetchThrough(root, `${client.issuer}/token`, { method: 'POST', body })).json();
}
/** Runs the last command in a message, as it is printed. */
const follow = (message) => apps.site.xylem(/.*run: xylem (apps openid .*)/.exec(message)[1]);

before(async () => {
  root = await freeAddress();
  apps = await OpenIdSite.start(root, ['notes']);
  const echo = async (request, response) => {
    const { method, url } = request;
    const fields = Object.fromEntries(new URLSearchParams(method === 'POST' ? await text(request) : url.split('?')[1]));
    response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' }).end(JSON.stringify({ method, ...fields }));
  };
  upstream = createServer((request, response) => void echo(request, response));
  await once(upstream.listen(apps.port('notes'), '127.0.0.1'), 'listening');
  await apps.addUser('ada', 'family');
  client = await apps.addClient('notes', `http://${HOST}:${apps.site.port}/callback`);
  page = await apps.open(`${apps.origin()}/apps`);
});
after(async () => {
  upstream?.close();
  await apps?.close();
});

test('form_post delivers an error to a signed-out browser, and a code at the first visit', async () => {
  const state = 'a "<é&';
  await apps.site.xylem(`apps set ${HOST} --public`);
  const refusal = await authorize({ response_mode: 'form_post', prompt: 'none', state });
  assert.partialDeepStrictEqual(refusal, { method: 'POST', error: 'login_required', state });
  await apps.site.xylem(`apps set ${HOST} --no-public`);
  await page.goto(formatUrl('authorize', parameters({ response_mode: 'form_post', state })), { waitUntil: 'commit' });
  await signIn(page, 'ada');
  const received = await arrive('/callback');
  assert.partialDeepStrictEqual(received, { method: 'POST', state, iss: client.issuer });
  assert.equal((await redeem(received.code)).token_type, 'Bearer');
});

test('an app that asks for its http:// callback gets the code by https', async () => {
  const redirect_uri = client.redirectUris[0].replace('https', 'http');
  assert.equal((await redeem((await authorize({ redirect_uri })).code, { redirect_uri })).token_type, 'Bearer');
});

test('a mistyped issuer is told the right one, and the remedies of failures work as printed', async () => {
  const mistyped = await fetchThrough(root, `${apps.origin()}/.well-known/openid-configuration`);
  assert.deepEqual([mistyped.status, (await mistyped.text()).includes(`issuer is ${client.issuer},`)], [404, true]);
  const readFailure = async () => /^latest OpenID failure.*/m.exec(await apps.site.xylem(`apps show ${HOST}`))[0];

  const redirect_uri = `${apps.origin('notes')}/other`;
  await page.goto(formatUrl('authorize', parameters({ redirect_uri: redirect_uri.replace('https', 'http') })));
  await page.getByText('which is not registered').waitFor();
  await follow(await readFailure());
  const { code } = await authorize({ redirect_uri }, '/other');
  assert.equal((await redeem(code, { redirect_uri, client_secret: 'wrong' })).error, 'invalid_client');
  assert.match(await readFailure(), /wrong client secret/);
  const admin = await apps.open(`${apps.origin()}/apps`);
  await signIn(admin, 'tester');
  await admin.getByRole('button', { name: `OpenID is on: ${HOST}` }).click();
  await admin.getByText(/^Latest failure, .*wrong client secret/).waitFor();
  [, client.clientSecret] = /client secret: +(\S+)/.exec(await follow(await readFailure()));
  assert.equal((await redeem(code, { redirect_uri })).token_type, 'Bearer');

  assert.match(await follow(await apps.site.xylem(`apps openid add ${HOST} --redirect /x`, 1)), /callback[^]*\/x/);
  await apps.site.xylem(`apps openid rm ${HOST}`);
  const { out, err } = await apps.site.deployment.xylem([
    ...`apps openid set ${HOST} --redirect /callback`.split(' '),
    ...apps.site.deployment.adminFlags,
  ]);
  assert.match(await follow(out + err), /client secret/);
});

test('a single-page app signs in without a secret, and signs the user out after asking', async () => {
  const admin = await apps.open(`${apps.origin()}/apps`);
  await signIn(admin, 'tester');
  await admin.getByRole('button', { name: `OpenID is on: ${HOST}` }).click();
  await admin.getByLabel('No secret').check();
  await admin.getByRole('button', { name: 'Save' }).click();
  await admin.getByRole('button', { name: 'Replace secret' }).waitFor({ state: 'detached' });

  const code_verifier = openid.randomPKCECodeVerifier();
  const code_challenge = await openid.calculatePKCECodeChallenge(code_verifier);
  const { code } = await authorize({ code_challenge, code_challenge_method: 'S256' });
  const call = (url, options = {}) =>
    page.evaluate(([...args]) => fetch(...args).then((response) => response.json()), [url, options]);
  const metadata = await call(`${client.issuer}/.well-known/openid-configuration`);
  const tokens = await call(metadata.token_endpoint, {
    method: 'POST',
    headers: { 'content-type': 'application/x-www-form-urlencoded' },
    body: new URLSearchParams(parameters({ grant_type: 'authorization_code', code, code_verifier })).toString(),
  });
  const headers = { authorization: `Bearer ${tokens.access_token}` };
  assert.equal((await call(metadata.userinfo_endpoint, { headers })).name, 'ada');

  assert.equal(metadata.end_session_endpoint, `${client.issuer}/logout`);
  const request = { id_token_hint: tokens.id_token, post_logout_redirect_uri: apps.origin('notes'), state: 's' };
  const stay = page.getByRole('link', { name: 'Stay signed in' });
  await page.goto(formatUrl('logout', { ...request, post_logout_redirect_uri: 'https://other.localhost/' }));
  assert.equal(await stay.getAttribute('href'), '/apps');
  await page.goto(formatUrl('logout', request));
  await stay.waitFor();
  await assertAccessible(page, 'the question about signing out');
  await stay.click();
  assert.equal((await arrive('/')).state, 's');
  assert.equal((await call(metadata.userinfo_endpoint, { headers })).name, 'ada');
  await apps.site.xylem(`apps set ${HOST} --public`);
  await page.goto(formatUrl('logout', request));
  await page.getByRole('button', { name: 'Sign out' }).click();
  assert.equal((await arrive('/')).state, 's');
  assert.equal((await call(metadata.userinfo_endpoint, { headers })).error, 'invalid_token');
});

test('a desktop program without a secret gets its code only after the user has confirmed', async (t) => {
  const received = [];
  const program = createServer((request, response) => response.end(`${received.push(request.url)}`));
  await once(program.listen(0, '127.0.0.1'), 'listening');
  t.after(() => program.close().closeAllConnections());
  await apps.site.xylem(`apps openid set ${HOST} --no-secret --redirect http://127.0.0.1/callback`);
  const redirect_uri = `http://127.0.0.1:${program.address().port}/callback`;
  const request = parameters({ redirect_uri, code_challenge: 'x'.repeat(43), code_challenge_method: 'S256' });
  const desktop = await apps.open(formatUrl('authorize', request));
  await signIn(desktop, 'ada');
  await desktop.getByText('A program on this device asks to sign in as you').waitFor();
  await assertAccessible(desktop, 'the question about a program');
  assert.deepEqual(received, []);
  await desktop.getByRole('link', { name: 'Continue' }).click();
  await desktop.waitForURL(`${redirect_uri}?*`);
  assert.match(received[0], /^\/callback\?code=/);
});
