/** The OpenID provider with openid-client, on two registries and two root proxies that share a real etcd. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import { DOMAIN } from '@xylem/harness';
import { sshString } from '@xylem/pki';
import { etcdctl } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { RegistryService } from '@xylem/wire/registry';
import * as openid from 'openid-client';
import { parse, stringify } from 'yaml';
import { withChannel } from '../access-model/driver/registry.ts';
import { startAppSite } from '../web/app-site.ts';
import { authorize, discover, fetchThrough } from './relying-party.ts';

const HOST = 'wiki.localhost';
const PHONE = 'app.immich:///oauth-callback';
const BARE_ORIGIN = 'https://pve.localhost:8006';
const CODE_LIFETIME_MS = 60_000;
let site, first, second, client, config, ada, aging;

const parameters = (more = {}) => ({
  client_id: HOST,
  redirect_uri: client.redirectUris[0],
  response_type: 'code',
  scope: 'openid',
  ...more,
});
const obtainCode = async (token = ada, more = {}) =>
  new URL((await authorize(first, token, parameters(more))).location).searchParams.get('code');
const signIn = async (token = ada) =>
  openid.authorizationCodeGrant(config, new URL((await authorize(first, token, parameters())).location));
const addClient = async (host, flags) => {
  const { out } = await site.deployment.administer(...`apps openid add ${host} --json ${flags}`.split(' '));
  return JSON.parse(out);
};
async function post(fields, address = second) {
  const body = new URLSearchParams({ client_id: HOST, client_secret: client.clientSecret, ...fields });
  const response = await fetchThrough(address, `${client.issuer}/token`, { method: 'POST', body });
  const json = await response.json();
  return { ...json, summary: `${response.status} ${json.error ?? 'ok'}` };
}
const redeem = (code, more = {}, address = second) =>
  post({ grant_type: 'authorization_code', code, redirect_uri: client.redirectUris[0], ...more }, address);
const refresh = (tokens) => post({ grant_type: 'refresh_token', refresh_token: tokens.refresh_token });
const userinfo = async (tokens) =>
  (
    await fetchThrough(second, `${client.issuer}/userinfo`, {
      headers: { authorization: `Bearer ${tokens.access_token}` },
    })
  ).status;
const readAudit = () =>
  ['r1', 'r2'].map((id) => readFileSync(join(site.deployment.directory, `${id}.audit`), 'utf8')).join('');
const readStore = async (prefix) => (await etcdctl(site.deployment.storeEndpoint, ['get', '--prefix', prefix])).stdout;

before(async () => {
  site = await startAppSite(9);
  first = `127.0.0.1:${site.port}`;
  const registries = [await site.deployment.startReplica('r2')];
  second = (await site.deployment.startProxy('p2', undefined, {}, { registries })).addresses.public;
  await site.xylem(`apps add ${HOST} app.berlin:80 --open-to group:family`);
  assert.equal((await fetchThrough(second, `https://${first}/openid/keys`)).status, 404, 'without a client');
  ada = await site.addUser('ada', '--group', 'family', '--email', 'ada@example.com');
  client = await addClient(HOST, `--redirect /callback --redirect ${PHONE} --redirect ${BARE_ORIGIN}`);
  config = await discover(second, client);
  // This code expires while the other tests run. They replace the first client, so it has a client of its own.
  await site.xylem('apps add aging.localhost app.berlin:80 --open-to group:family');
  const { clientId: client_id, clientSecret } = await addClient(
    'aging.localhost',
    `--redirect ${client.redirectUris[0]}`,
  );
  const code = await obtainCode(ada, { client_id });
  aging = { code, expiresAtMs: Date.now() + CODE_LIFETIME_MS, fields: { client_id, client_secret: clientSecret } };
});
after(() => site.deployment.close());

test('the command prints the settings, and names the users without an email address', async () => {
  assert.deepEqual([client.issuer, client.clientId], [`https://${first}/openid`, HOST]);
  assert.deepEqual(client.redirectUris, [`https://${HOST}:${site.port}/callback`, PHONE, BARE_ORIGIN]);
  const shown = await site.xylem(`apps show ${HOST}`);
  assert.match(shown, /^warn +openid: the certificate of the issuer .* is not trusted/m);
  assert.match(shown, /^warn +client: the app gets no email address for tester, because none is set/m);
  assert.match(await site.xylem(`apps openid add ${HOST} --redirect /x`, 1), /already has an OpenID client/);
});

for (const authenticate of [openid.ClientSecretBasic, openid.ClientSecretPost])
  for (const isProtected of [true, false])
    test(`openid-client signs in with ${authenticate.name}, ${isProtected ? 'with' : 'without'} PKCE, nonce and state`, async () => {
      const own = await discover(second, client, authenticate);
      const verifier = openid.randomPKCECodeVerifier();
      const challenge = {
        code_challenge: await openid.calculatePKCECodeChallenge(verifier),
        code_challenge_method: 'S256',
      };
      const scope = 'openid profile email groups offline_access unknown';
      const url = openid.buildAuthorizationUrl(
        own,
        parameters(isProtected ? { ...challenge, nonce: 'n', state: 's', scope } : {}),
      );
      const { location } = await authorize(first, ada, url.searchParams);
      const checks = isProtected ? { pkceCodeVerifier: verifier, expectedNonce: 'n', expectedState: 's' } : {};
      const tokens = await openid.authorizationCodeGrant(own, new URL(location), { ...checks, maxAge: 3_600 });
      const { sub } = tokens.claims();
      const expected = {
        sub,
        name: 'ada',
        preferred_username: 'ada',
        email: 'ada@example.com',
        email_verified: true,
        groups: ['family'],
      };
      assert.match(sub, /^[0-9a-f]{32}$/);
      assert.partialDeepStrictEqual(tokens.claims(), expected);
      const renewed = await openid.refreshTokenGrant(own, tokens.refresh_token);
      assert.partialDeepStrictEqual(renewed.claims(), { ...expected, auth_time: tokens.claims().auth_time });
      assert.deepEqual(await openid.fetchUserInfo(own, renewed.access_token, sub), expected);
    });

test('tokens expire with the rule that allows the app, and the refresh token follows an extension', async () => {
  const guest = await site.addUser('guest', '--email', 'guest@example.com');
  const file = join(site.deployment.directory, 'visit.yaml');
  const { out: original } = await site.deployment.administer('policy', 'get');
  const setPolicy = async (yaml) => {
    writeFileSync(file, yaml);
    await site.xylem(`policy set ${file}`);
  };
  const allowUntil = (seconds) => {
    const policy = parse(original);
    policy.rules.push({
      name: 'visit',
      allow: ['guest'],
      apps: [HOST],
      until: new Date(seconds * 1_000).toISOString(),
    });
    return setPolicy(stringify(policy));
  };
  const endS = Math.floor(Date.now() / 1_000) + 600;
  await allowUntil(endS);
  const tokens = await signIn(guest);
  assert.ok(tokens.claims().exp <= endS && tokens.expires_in <= 600, JSON.stringify(tokens.claims()));
  await allowUntil(endS + 600);
  const { expires_in: seconds } = await refresh(tokens);
  assert.ok(seconds > 600 && seconds <= 1_200, `${seconds} s`);
  await setPolicy(stringify(parse(original)));
});

test("a phone app's scheme and a bare origin are redirect addresses", async () => {
  for (const uri of [PHONE, BARE_ORIGIN])
    assert.equal((await redeem(await obtainCode(ada, { redirect_uri: uri }), { redirect_uri: uri })).summary, '200 ok');
});

test('A277: an authorization request goes back only to a registered address', async () => {
  const outsider = await site.addUser('otto');
  const registered = client.redirectUris[0];
  for (const [token, more, expected, isFresh] of [
    [ada, { redirect_uri: `${registered}/x` }, /^refused the app wants to return to .*not registered/],
    [ada, { redirect_uri: `${registered}?x`, response_type: 'token' }, /^refused the app wants to return/],
    ['', { redirect_uri: 'https://unused.invalid/' }, /^refused the app wants to return/],
    [ada, { redirect_uri: '' }, /^refused .*redirect_uri/],
    [ada, { client_id: 'other.localhost' }, /^refused the app's client ID, "other.localhost", is unknown/],
    [ada, { response_mode: 'form_post' }, /^redirect .*#code=/],
    [ada, { redirect_uri: registered.replace('https', 'http') }, /^redirect .*code=/],
    [ada, { state: 'x'.repeat(9_000) }, /^refused .*longer than/],
    [ada, { nonce: 'x'.repeat(3_000) }, /^redirect .*error=invalid_request/],
    [ada, { response_type: 'token' }, /^redirect .*error=unsupported_response_type/],
    [ada, { code_challenge: 'x'.repeat(43), code_challenge_method: 'plain' }, /^redirect .*error=invalid_request/],
    [ada, { request_uri: 'https://127.0.0.1:9/' }, /^redirect .*error=request_uri_not_supported/],
    [ada, { prompt: 'none' }, /^redirect .*code=/],
    [ada, { prompt: 'consent select_account' }, /^redirect .*code=/],
    [ada, { prompt: 'login' }, /^needs-login/],
    [ada, { max_age: '0' }, /^needs-login/],
    [ada, { prompt: 'login', max_age: '0' }, /^redirect .*code=/, true],
    ['', {}, /^needs-login/, true],
    ['', { prompt: 'none' }, /^redirect .*error=login_required/],
    [outsider, {}, /^refused .*otto/],
    [outsider, { prompt: 'none' }, /^redirect .*error=access_denied/],
  ]) {
    const { outcome, location, detail } = await authorize(first, token, parameters(more), isFresh);
    assert.match(`${outcome} ${detail}${location}`, expected, JSON.stringify(more).slice(0, 100));
    assert.ok(location === '' || location.startsWith(registered), location);
  }
  const body = new URLSearchParams(parameters());
  const posted = await fetchThrough(first, `${client.issuer}/authorize`, { method: 'POST', body });
  assert.equal(posted.headers.get('location'), `/openid/authorize?${body.toString()}`);
});

test('a failed request has an error response, to which a signed-out browser is sent only after prompt=none', async () => {
  const userWithoutAccess = await site.addUser('stan');
  const { id_token: id_token_hint } = await signIn(await site.addUser('hilda', '--group', 'family'));
  const rows = [
    [ada, { prompt: 'login' }, 'needs-login login_required'],
    [ada, { id_token_hint }, 'needs-login login_required'],
    [ada, { id_token_hint }, 'refused login_required', true],
    [ada, { id_token_hint, prompt: 'none' }, 'redirect login_required'],
    [ada, { id_token_hint: `${id_token_hint}x` }, 'redirect invalid_request'],
    [ada, { max_age: '0', prompt: 'none' }, 'redirect login_required'],
    [ada, { prompt: 'none login' }, 'redirect invalid_request'],
    [ada, { scope: '' }, 'redirect invalid_scope'],
    [ada, { scope: 'email' }, 'redirect invalid_scope'],
    [ada, { request: 'x' }, 'redirect request_not_supported'],
    [ada, { response_mode: 'unknown' }, 'refused nowhere'],
    [ada, { display: 'popup', ui_locales: 'fr', claims_locales: 'fr', acr_values: '1', max_age: '' }, 'redirect ok'],
    [userWithoutAccess, {}, 'refused access_denied'],
    [userWithoutAccess, { response_mode: 'fragment' }, 'refused access_denied'],
    ['', { code_challenge: 'x' }, 'refused invalid_request'],
    ['', { code_challenge: 'x', prompt: 'none' }, 'redirect invalid_request'],
  ];
  const state = 'a +&=%/é';
  const seen = [];
  for (const [token, more, , isFresh] of rows) {
    const { outcome, location } = await authorize(first, token, parameters({ ...more, state }), isFresh);
    const [address, sent] = location.split(more.response_mode === 'fragment' ? '#' : '?');
    const answer = new URLSearchParams(sent);
    seen.push(`${outcome} ${location === '' ? 'nowhere' : (answer.get('error') ?? 'ok')}`);
    if (location !== '')
      assert.deepEqual(
        [address, answer.get('state'), answer.get('iss')],
        [client.redirectUris[0], state, client.issuer],
      );
  }
  assert.deepEqual(
    seen,
    rows.map(([, , expected]) => expected),
  );
});

test('the endpoints answer with the statuses and headers that the standards require', async () => {
  const call = async (path, method, headers = {}, fields?) => {
    const body = fields && new URLSearchParams(fields);
    const response = await fetchThrough(second, client.issuer + path, { method, headers, body });
    const [type, cache, pragma, challenge] = ['content-type', 'cache-control', 'pragma', 'www-authenticate'].map(
      (name) => response.headers.get(name),
    );
    const { error = 'ok' } = await response.json();
    assert.deepEqual([type, cache], ['application/json', 'no-store']);
    return `${response.status} ${error} ${pragma} ${challenge?.split(' ')[0] ?? '-'}`;
  };
  const basic = (secret) => ({ authorization: `Basic ${btoa(`${HOST}:${secret}`)}` });
  const token = (fields, secret = client.clientSecret) => call('/token', 'POST', basic(secret), fields);
  const scope = 'openid offline_access unknown';
  const { access_token, refresh_token } = await redeem(await obtainCode(ada, { scope }));
  const renewal = { grant_type: 'refresh_token', refresh_token };
  const code_verifier = openid.randomPKCECodeVerifier();
  const code_challenge = await openid.calculatePKCECodeChallenge(code_verifier);
  const code = await obtainCode(ada, { code_challenge, code_challenge_method: 'S256' });
  assert.deepEqual(
    {
      renewal: await token(renewal),
      sameScope: await token({ ...renewal, scope }),
      wrongSecret: await token(renewal, 'wrong'),
      twoSecrets: await token({ ...renewal, client_secret: client.clientSecret }),
      noAddress: await token({ grant_type: 'authorization_code', code, code_verifier }),
      tokenByGet: await call('/token', 'GET'),
      discoveryByPost: await call('/.well-known/openid-configuration', 'POST'),
      inHeader: await call('/userinfo', 'POST', { authorization: `Bearer ${access_token}` }),
      inBody: await call('/userinfo', 'POST', {}, { access_token }),
      inQuery: await call(`/userinfo?access_token=${access_token}`, 'GET'),
      wrongToken: await call('/userinfo', 'GET', { authorization: 'Bearer wrong' }),
    },
    {
      renewal: '200 ok no-cache -',
      sameScope: '200 ok no-cache -',
      wrongSecret: '401 invalid_client no-cache Basic',
      twoSecrets: '400 invalid_request no-cache -',
      noAddress: '400 invalid_request no-cache -',
      tokenByGet: '400 invalid_request no-cache -',
      discoveryByPost: '400 invalid_request no-cache -',
      inHeader: '200 ok no-cache -',
      inBody: '200 ok no-cache -',
      inQuery: '401 invalid_token no-cache Bearer',
      wrongToken: '401 invalid_token no-cache Bearer',
    },
  );
  assert.equal((await post({ ...renewal, scope: 'openid email' })).scope, 'openid', 'a refresh adds no scope');
  const { keys } = await (await fetchThrough(second, config.serverMetadata().jwks_uri)).json();
  assert.deepEqual(Object.keys(keys[0]).sort(), ['alg', 'e', 'kid', 'kty', 'n', 'use']);
  const page = await fetchThrough(second, config.serverMetadata().authorization_endpoint);
  assert.match(page.headers.get('content-security-policy'), /frame-ancestors 'none'/);
});

test('A278: a wrong secret, client, address or verifier is refused, and a reused code ends its tokens', async () => {
  await site.xylem('apps add other.localhost app.berlin:80');
  const other = await addClient('other.localhost', `--redirect ${client.redirectUris[0]}`);
  const verifier = openid.randomPKCECodeVerifier();
  const challenge = {
    code_challenge: await openid.calculatePKCECodeChallenge(verifier),
    code_challenge_method: 'S256',
  };
  const code = await obtainCode(ada, challenge);
  for (const [more, expected] of [
    [{ client_secret: 'unused' }, '401 invalid_client'],
    [{ client_secret: other.clientSecret }, '401 invalid_client'],
    [{ client_id: other.clientId, client_secret: other.clientSecret }, '400 invalid_grant'],
    [{ redirect_uri: PHONE }, '400 invalid_grant'],
    [{ code_verifier: openid.randomPKCECodeVerifier() }, '400 invalid_grant'],
    [{ code_verifier: '' }, '400 invalid_grant'],
    [{ code: 'x'.repeat(43) }, '400 invalid_grant'],
    [{ grant_type: 'client_credentials' }, '400 unsupported_grant_type'],
    [{ padding: 'x'.repeat(10_000) }, '413 invalid_request'],
  ])
    assert.equal(
      (await redeem(code, { code_verifier: verifier, ...more })).summary,
      expected,
      Object.keys(more).join(),
    );
  assert.equal(
    (await redeem(await obtainCode(), { code_verifier: verifier })).summary,
    '400 invalid_request',
    'a downgrade',
  );
  const tokens = await redeem(code, { code_verifier: verifier });
  assert.deepEqual(
    [tokens.summary, await userinfo(tokens), await userinfo({ access_token: tokens.refresh_token })],
    ['200 ok', 200, 401],
  );
  assert.equal((await redeem(code, { code_verifier: verifier })).summary, '400 invalid_grant');
  assert.deepEqual([await userinfo(tokens), (await refresh(tokens)).summary], [401, '400 invalid_grant']);
});

test('a client without a secret needs PKCE, may call from a page, and loses its sign-in if a refresh token is reused', async () => {
  const client_id = 'spa.localhost';
  await site.xylem(`apps add ${client_id} app.berlin:80 --open-to group:family`);
  const { clientSecret } = await addClient(client_id, `--redirect ${client.redirectUris[0]}`);
  const earlier = await redeem(await obtainCode(ada, { client_id }), { client_id, client_secret: clientSecret });
  const unprotected = await obtainCode(ada, { client_id });
  assert.match(await site.xylem(`apps openid set ${client_id} --no-secret`), /client secret: +none/);
  const own = { client_id, client_secret: '' };
  const renew = ({ refresh_token }) => post({ ...own, grant_type: 'refresh_token', refresh_token });
  assert.deepEqual(
    [earlier.summary, (await renew(earlier)).summary, (await redeem(unprotected, own)).summary],
    ['200 ok', '400 invalid_grant', '400 invalid_grant'],
  );
  assert.match((await authorize(first, ada, parameters({ client_id }))).location, /error=invalid_request.*PKCE/);
  const code_verifier = openid.randomPKCECodeVerifier();
  const code_challenge = await openid.calculatePKCECodeChallenge(code_verifier);
  const code = await obtainCode(ada, { client_id, code_challenge, code_challenge_method: 'S256' });
  assert.equal((await redeem(code, own)).summary, '400 invalid_grant');
  const tokens = await redeem(code, { ...own, code_verifier });
  const tabs = await Promise.all([renew(tokens), renew(tokens)]);
  const [renewed, other] = await Promise.all(tabs.map(renew));
  assert.deepEqual([renewed.summary, other.summary, await userinfo(renewed)], ['200 ok', '200 ok', 200]);
  // The grace period of the replaced token passes.
  await delay(10_000);
  assert.deepEqual(
    [(await renew(tokens)).summary, (await renew(renewed)).summary, await userinfo(renewed)],
    ['400 invalid_grant', '400 invalid_grant', 401],
  );
  for (const method of ['OPTIONS', 'GET']) {
    const headers = { origin: `https://${client_id}` };
    const response = await fetchThrough(first, `${client.issuer}/userinfo`, { method, headers });
    const allowed = ['origin', 'credentials'].map((name) => response.headers.get(`access-control-allow-${name}`));
    assert.deepEqual([response.ok, ...allowed], [method === 'OPTIONS', '*', null]);
  }
});

test('A279: a code that is presented to two registries at once is redeemed once, and a flood of sign-ins is limited', async () => {
  const token = await site.addUser('racer', '--group', 'family');
  for (let round = 0; round < 100; round += 1) {
    const code = await obtainCode(token);
    const results = await Promise.all([first, second].map((address) => redeem(code, {}, address)));
    assert.deepEqual(results.map(({ summary }) => summary).sort(), ['200 ok', '400 invalid_grant']);
  }
  const statuses = [];
  for (let round = 0; round < 50; round += 1) statuses.push((await authorize(first, token, parameters())).status);
  assert.equal(statuses.at(-1), 429);
  const audited = readFileSync(join(site.deployment.directory, 'r1.audit'), 'utf8').match(
    /openid\.authorized.*user\/racer/g,
  );
  assert.equal(audited.length, 100 + statuses.filter((status) => status === 200).length);
  assert.equal((await authorize(first, ada, parameters())).outcome, 'redirect', 'other users are not affected');
});

test('A280: a flood without a login stores only the latest failure, and is not audited', async () => {
  const listKeys = async () => new Set((await readStore('/xylem/openid/')).match(/^\/xylem\/.*/gm));
  const [keys, events] = [
    (await listKeys()).add(`/xylem/openid/v1/tokens/failures/${HOST}`),
    readAudit().match(/openid/g).length,
  ];
  for (let round = 0; round < 20; round += 1) {
    assert.equal((await authorize(first, '', parameters({ state: `s${round}` }))).outcome, 'needs-login');
    assert.equal((await redeem(`guess${round}`)).summary, '400 invalid_grant');
    assert.equal((await redeem('x', { client_secret: `guess${round}` })).summary, '401 invalid_client');
    assert.equal(await userinfo({ access_token: `guess${round}` }), 401);
  }
  assert.deepEqual([(await listKeys()).difference(keys), readAudit().match(/openid/g).length], [new Set(), events]);
});

test("A281: the token of an SSH key's login, which a root proxy can obtain by itself, gets no code", async () => {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const raw = publicKey.export({ type: 'spki', format: 'der' }).subarray(-32);
  const key = Buffer.concat([sshString('ssh-ed25519'), sshString(raw)]);
  const { directory, registryAddress: address } = site.deployment;
  const file = join(directory, 'sid.pub');
  writeFileSync(file, `ssh-ed25519 ${key.toString('base64')}\n`);
  const byPassword = await site.addUser('sid', '--group', 'family', '--ssh-key', file);
  await withChannel({ directory: join(directory, 'p1'), address, serverName: `registry.${DOMAIN}` }, async (proxy) => {
    const proof = { key, signed: key, signature: sign(null, key, privateKey), address: '127.0.0.1' };
    const { accessToken: byKey } = await proxy.unary(RegistryService.logInBySsh, proof, WAIT_MS);
    assert.notEqual(byKey, '');
    const request = { query: new URLSearchParams(parameters()).toString(), isFresh: true, address: '127.0.0.1' };
    const ask = async (accessToken) =>
      (await proxy.unary(RegistryService.authorizeOpenId, { ...request, accessToken }, WAIT_MS)).outcome;
    assert.deepEqual([await ask(byKey), await ask(byPassword)], ['needs-login', 'redirect']);
  });
});

test("A282: an app's tokens are no login, a login is no token of an app, and another origin gets no code", async () => {
  const tokens = await signIn();
  for (const token of [tokens.id_token, tokens.access_token, tokens.refresh_token])
    assert.equal((await authorize(first, token, parameters())).status, 401);
  for (const token of [ada, tokens.id_token, await obtainCode()]) {
    assert.equal(await userinfo({ access_token: token }), 401);
    assert.equal((await refresh({ refresh_token: token })).summary, '400 invalid_grant');
  }
  const response = await fetchThrough(first, `https://${first}/api/openid/authorize`, {
    method: 'POST',
    headers: { origin: `https://${HOST}:${site.port}`, authorization: `Bearer ${ada}` },
    body: JSON.stringify({ query: new URLSearchParams(parameters()).toString(), isFresh: false }),
  });
  assert.equal(response.status, 403);
});

test('A283: the store, the audit log and a backup hold no secret, code or token', async () => {
  const code = await obtainCode();
  const tokens = await redeem(code);
  const file = join(site.deployment.directory, 'openid.backup');
  await site.deployment.administer('backup', '--unencrypted', file);
  const backup = String(gunzipSync(readFileSync(file)));
  const all = backup + readAudit() + (await readStore('/xylem/'));
  for (const secret of [client.clientSecret, code, tokens.access_token, tokens.refresh_token, ada])
    assert.ok(!all.includes(secret));
  assert.deepEqual(new Set(backup.match(/(?<=\/xylem\/openid\/v1\/)\w+/g)), new Set(['keys']));
});

test('A284: an email address that two users share is withheld', async () => {
  await site.xylem('users set otto --email ADA@example.com');
  assert.equal((await signIn()).claims().email, undefined);
  assert.match(await site.xylem(`apps show ${HOST}`), /no email address for ada, because another user has the same/);
});

for (const [name, withdraw] of [
  ['disabling', (user) => site.xylem(`users disable ${user}`)],
  ['removal', (user) => site.xylem(`users rm ${user}`)],
  ['leaving the group', (user) => site.xylem(`users set ${user} --remove-group family`)],
  [
    'a logout',
    (user) =>
      site.deployment.xylem(['logout', '--identity-dir', join(site.deployment.directory, user), '--root', first]),
  ],
  [
    'a new client',
    async () => {
      await site.xylem(`apps openid rm ${HOST}`);
      client = await addClient(HOST, '--redirect /callback');
    },
  ],
] as const)
  test(`A285: ${name} ends codes, refresh and userinfo`, async () => {
    const user = name.replaceAll(' ', '-');
    const token = await site.addUser(user, '--group', 'family');
    const [tokens, code] = [await signIn(token), await obtainCode(token)];
    assert.equal(await userinfo(tokens), 200);
    await withdraw(user);
    assert.deepEqual(
      [await userinfo(tokens), (await refresh(tokens)).summary, (await redeem(code)).summary],
      [401, '400 invalid_grant', '400 invalid_grant'],
    );
  });

test('A285: a new secret keeps the tokens, and a removed app takes its client along', async () => {
  const tokens = await redeem(await obtainCode());
  const { out } = await site.deployment.administer(...`apps openid set ${HOST} --new-secret --json`.split(' '));
  assert.equal((await refresh(tokens)).summary, '401 invalid_client');
  client = JSON.parse(out);
  assert.equal((await refresh(tokens)).summary, '200 ok');
  assert.match(await site.xylem(`apps rm ${HOST}`), /the OpenID client of wiki.localhost was removed/);
  await site.xylem(`apps add ${HOST} app.berlin:80 --open-to group:family`);
  assert.deepEqual([(await refresh(tokens)).summary, await userinfo(tokens)], ['401 invalid_client', 401]);
});

test('A278: an expired code is refused', async () => {
  const { code, expiresAtMs, fields } = aging;
  await sleep(Math.max(0, expiresAtMs - Date.now()));
  const fresh = await obtainCode(ada, { client_id: fields.client_id });
  assert.deepEqual(
    [(await redeem(code, fields)).summary, (await redeem(fresh, fields)).summary],
    ['400 invalid_grant', '200 ok'],
  );
});

test('a sign-in of 30 days leaves the store in time, although everything restarts every 20 days', async () => {
  await site.xylem(`apps set ${HOST} --sign-in-ttl 30d`);
  client = await addClient(HOST, '--redirect /callback');
  assert.equal((await redeem(await obtainCode())).summary, '200 ok');
  const count = async (prefix) =>
    (await readStore(prefix)).split('\n').filter((line) => line.startsWith(prefix)).length;
  const prefixes = ['/xylem/openid/v1/tokens/', '/xylem/authority/v1/logins/ada/'];
  for (const [offset, expected] of [
    ['+20d', '1,1'],
    ['+40d', '0,0'],
  ]) {
    await site.deployment.powerOff();
    await site.deployment.powerOn(offset);
    await eventually(
      `${expected} records at ${offset}`,
      async () => (await Promise.all(prefixes.map(count))).join() === expected,
    );
  }
});
