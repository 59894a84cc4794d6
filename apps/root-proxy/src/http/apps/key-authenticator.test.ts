import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { SHARE_LINK_PATH, hashPublicationKey } from '@xylem/api';
import { listValidKeys } from '../../published/keys.ts';
import { KeyAuthenticator, isShareLink, presentsKey } from './key-authenticator.ts';

const HOST = 'shop.apps.example';
const secret = (name: string) => `xylem_pk_${name}`;
const KEYS = [
  { name: 'all' },
  { name: 'hooks', pathPrefix: '/hooks' },
  { name: 'docs', pathPrefix: '/docs/' },
  { name: 'old', expiresAtMs: 1_000 },
].map((key) => ({ expiresAtMs: 8e12, hash: hashPublicationKey(secret(key.name)), ...key }));
const header = (name: string) => ({ 'xylem-key': secret(name) });
const cookie = (name: string) => ({ cookie: `__Host-xylem=${secret(name)}` });
const bearer = (name: string) => ({ authorization: `Bearer ${secret(name)}` });
const basic = (pair: string) => ({ authorization: `Basic ${btoa(pair)}` });
const NAVIGATION = { 'sec-fetch-mode': 'navigate' };
const CROSS_SITE = { 'sec-fetch-site': 'cross-site' };

function request(headers: object, { path = '/', at = HOST, clientAddress = '192.0.2.1', more = {}, ...exchange } = {}) {
  return {
    ...{ host: HOST, app: {}, path, clientAddress, publications: [{ at }, { at, keys: KEYS }] },
    ...more,
    exchange: { method: 'GET', headers, fields: Object.entries(headers), ...exchange },
  };
}

/** Returns the accepted key, or the error. */
function attempt(headers: object, options = {}, authenticator = new KeyAuthenticator({ record() {} })) {
  try {
    return authenticator.authenticate(request(headers, options)).key;
  } catch (error) {
    return error;
  }
}

test('a key opens its path and the paths below it, and no other', () => {
  for (const [key, path, expected, headers] of [
    ['hooks', '/hooks', 'hooks'],
    ['hooks', '/hooks/a', 'hooks'],
    ['hooks', '/hooks?next=/../a', 'hooks'],
    ['hooks', '/hooksx', 403],
    ['hooks', '/hooks/a', 'hooks', { Destination: `https://${HOST}:7200/hooks/b%20c` }],
    ['hooks', '/hooks/a', 'hooks', { destination: '/hooks/b' }],
    ['hooks', '/hooks/a', 403, { Destination: `https://${HOST}/admin` }],
    ['hooks', '/hooks/a', 403, { destination: '/hooks/../admin' }],
    ['all', '/hooks/a', 'all', { destination: '/admin' }],
    ['hooks', '/a/hooks/', 403],
    ['hooks', '/', 403],
    ['hooks', '/hooks/../admin', 400],
    ['hooks', '/hooks/%2e%2e/admin', 400],
    ['hooks', '/hooks', 400, { 'X-Original-URL': '/admin' }],
    ['hooks', '/hooks', 400, { x_rewrite_uri: '/admin' }],
    ['hooks', '/hooks', 'hooks', { 'x-original-url-hash': '1', 'box-original-url': '/' }],
    ['docs', '/docs/a', 'docs'],
    ['docs', '/docs', 403],
    ['all', '/hooks/../admin', 'all'],
  ]) {
    const { status, name } = attempt({ ...header(key), ...headers }, { path });
    assert.equal(status ?? name, expected, JSON.stringify([key, path, headers]));
  }
});

test('an explicit key counts alone, and one that browsers attach counts only on its own site', () => {
  for (const [headers, expected, challenge] of [
    [{}, 401, 'Basic'],
    [{ referer: secret('all') }, 401, 'Basic'],
    [basic(`git:${secret('all')}`), 'all'],
    [basic(`${secret('all')}:`), 'all'],
    [basic(`git:${secret('wrong')}`), 401, 'Basic'],
    [cookie('all'), 'all'],
    [cookie('old'), 401, 'Bearer'],
    [header('wrong'), 401, 'Bearer'],
    [{ ...cookie('all'), ...basic(`:${secret('old')}`) }, 'all'],
    [{ ...cookie('all'), authorization: 'Bearer of-the-app' }, 'all'],
    [{ ...cookie('all'), ...bearer('wrong') }, 401, 'Bearer'],
    [{ ...bearer('all'), ...header('wrong') }, 401, 'Bearer'],
    [{ ...CROSS_SITE, ...header('all') }, 'all'],
    [{ ...CROSS_SITE, ...bearer('all') }, 'all'],
    [{ ...CROSS_SITE, ...cookie('all') }, 403],
    [{ ...CROSS_SITE, ...basic(`:${secret('all')}`) }, 403],
  ]) {
    const result = attempt(headers);
    const scheme = result.headers?.['WWW-Authenticate']?.split(' ')[0];
    assert.deepEqual([result.status ?? result.name, scheme], [expected, challenge], JSON.stringify(headers));
  }
});

test('a certificate opens a host only in the handshake, and a key only from its sources', () => {
  const [certificate, sources] = [hashPublicationKey(secret('laptop')), ['192.0.2.0/24']];
  const keys = [
    { name: 'laptop', isCertificate: true },
    { name: 'public', isPublic: true },
    { name: 'office', sources },
  ].map((key) => ({ ...KEYS[0], hash: hashPublicationKey(secret(key.name)), ...key }));
  for (const [headers, more, expected] of [
    [{}, { certificate }, /^laptop$/],
    [{}, {}, /^This site needs a key.*but none arrived/s],
    [{}, { certificate: KEYS[0].hash }, /^This site needs a key.*Yours may have been revoked/s],
    [{}, { publications: [{ at: HOST, keys: KEYS }] }, /^This site needs a key.*as a password.$/],
    [header('laptop'), {}, /^This key or link is wrong/],
    [header('public'), {}, /^This key or link is wrong/],
    [header('office'), { verifiedAddress: '192.0.2.1' }, /^office$/],
    [header('office'), { verifiedAddress: '198.51.100.1' }, /^This key works only .* 198.51.100.1, is not in/],
    [header('office'), {}, /^This key works only .* your address is unknown/],
    [cookie('office'), { certificate }, /^laptop$/],
  ] as const) {
    const { message, name } = attempt(headers, {
      more: { publications: [{ at: HOST, keys: [...keys, ...KEYS] }], ...more },
    });
    assert.match(message ?? name, expected);
  }
});

test('a key ends at its expiry time', (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: 999 });
  assert.deepEqual([attempt(header('old')).name, listValidKeys({ keys: KEYS })], ['old', KEYS]);
  t.mock.timers.tick(1);
  assert.deepEqual([attempt(header('old')).status, listValidKeys({ keys: KEYS })], [401, KEYS.slice(0, -1)]);
});

test('wrong keys are limited by address and audited up to a limit, while valid keys keep working', (t) => {
  t.mock.method(performance, 'now', () => 0);
  const causes: string[] = [];
  const authenticator = new KeyAuthenticator({ record: ({ details }) => causes.push(details.cause) });
  const send = (headers: object, clientAddress?: string) => attempt(headers, { clientAddress }, authenticator);
  for (const headers of [{}, header('old'), ...Array(19).fill(header('wrong'))])
    assert.equal(send(headers).status, 401);
  assert.partialDeepStrictEqual({ ...send(header('wrong')) }, { status: 429, headers: { 'Retry-After': '5' } });
  assert.equal(send(header('all')).name, 'all');
  assert.equal(send(header('wrong'), '192.0.2.2').status, 401);
  assert.deepEqual(causes, ['expired key', ...Array(19).fill('unknown key')]);
});

test('a guest keeps the cookie of a link that is refused, so that every reload says why', () => {
  for (const [name, status] of [
    ['old', 401],
    ['hooks', 403],
  ]) {
    const refusal = attempt({ ...cookie(name), ...NAVIGATION }, { at: `${HOST}/alice`, path: '/admin' });
    assert.deepEqual([refusal.status, 'Set-Cookie' in refusal.headers], [status, false]);
  }
});

test('an app that also has a sign-in checks a key only if the request presents one', () => {
  for (const [headers, path, expected] of [
    [{}, '/', false],
    [header('wrong'), '/', true],
    [bearer('wrong'), '/', true],
    [{ authorization: 'Bearer of-the-app', cookie: '__Host-xylem=session' }, '/', false],
    [{ ...header('all'), 'xylem-authorization': 'Bearer token' }, '/', false],
    [cookie('hooks'), '/admin', true],
    [{ ...cookie('hooks'), ...NAVIGATION }, '/hooks?a=b', true],
    [{ ...cookie('hooks'), ...NAVIGATION }, '/hooksx', true],
    [{ ...cookie('all'), ...NAVIGATION }, '/admin', true],
  ])
    assert.equal(presentsKey(request(headers, { path })), expected, JSON.stringify([headers, path]));
});

test('a share link sets a cookie only for a valid key that was posted', async (t) => {
  const open = async (method: string, key: string, isMember = false) => {
    const [respond, discardBody] = [t.mock.fn(), t.mock.fn()];
    const link = request(header(key), { method, respond, discardBody });
    await new KeyAuthenticator({ record() {} }).serveShareLink(link, '', isMember);
    const [{ status, headers }, body] = respond.mock.calls[0].arguments;
    assert.equal(discardBody.mock.callCount(), 1);
    return { status, ...Object.fromEntries(headers), body: body && (await text(body.chunks)) };
  };
  const [page, posted] = [await open('GET', 'hooks'), await open('POST', 'hooks')];
  assert.partialDeepStrictEqual(page, { status: 200, 'Cache-Control': 'no-store', 'Referrer-Policy': 'no-referrer' });
  assert.match(page['Content-Security-Policy'], /frame-ancestors 'none'/);
  assert.match(`${page['Content-Type']} ${page.body}`, /^text\/html.*<script>/s);
  assert.equal(page['Set-Cookie'], undefined);
  assert.partialDeepStrictEqual(posted, { status: 204, 'Cache-Control': 'no-store', 'Xylem-Path': '/hooks' });
  assert.match(posted['Set-Cookie'], /^__Host-xylem=xylem_pk_hooks;/);
  assert.equal((await open('POST', 'hooks', true))['Set-Cookie'], undefined);
  await assert.rejects(open('POST', 'old'), { status: 401 });
  assert.deepEqual(
    ['?utm=1', 's'].map((end) => isShareLink({ path: SHARE_LINK_PATH + end })),
    [true, false],
  );
});
