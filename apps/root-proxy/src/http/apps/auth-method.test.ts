import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashPublicationKey } from '@xylem/api';
import { acceptsCertificates } from '../../published/keys.ts';
import { chooseAuthMethod, dependsOnSource } from './auth-method.ts';
import { KeyAuthenticator } from './key-authenticator.ts';
import { authenticateAppRequest } from './sign-in.ts';

const HOST = 'photos.example';
const [HOME, AWAY] = ['192.0.2.7', '198.51.100.1'];
const sources = ['192.0.2.0/24', '2001:db8::/32'];
const key = (name: string, more = {}) => ({
  name,
  hash: hashPublicationKey(name),
  expiresAtMs: 8e12,
  sources: [],
  ...more,
});
const KEYS = [
  key('secret'),
  key('near', { sources }),
  key('phone', { isCertificate: true }),
  key('tablet', { isCertificate: true, sources }),
  key('old', { isCertificate: true, expiresAtMs: 1 }),
];
const PUBLIC = key('public', { isPublic: true, sources });
const NAVIGATION = { 'sec-fetch-dest': 'document' };

function request(verifiedAddress?: string, certificate?: string, headers = {}, keys = KEYS) {
  return {
    ...{ host: HOST, app: {}, path: '/', clientAddress: AWAY, verifiedAddress },
    certificate: certificate && hashPublicationKey(certificate),
    publications: [{ at: `${HOST}/ann`, keys }],
    exchange: { method: 'GET', headers, fields: Object.entries(headers) },
  };
}

function decide(...args: Parameters<typeof request>) {
  const authMethod = chooseAuthMethod(request(...args));
  try {
    return authMethod === 'key'
      ? new KeyAuthenticator({ record() {} }).authenticate(request(...args)).key.name
      : authMethod;
  } catch (error) {
    return error.status;
  }
}

test('a certificate opens an app only as itself, within its limits, and for no other website', () => {
  for (const [expected, ...args] of [
    ['phone', AWAY, 'phone'],
    ['phone', AWAY, 'phone', { authorization: `Basic ${btoa('ann:own password')}` }],
    ['tablet', HOME, 'tablet'],
    [403, AWAY, 'tablet'],
    [401, AWAY, 'old'],
    ['sign-in', AWAY, 'old', NAVIGATION],
    ['sign-in', AWAY, 'tablet', NAVIGATION],
    ['sign-in', AWAY, 'unknown'],
    ['sign-in', AWAY, 'secret'],
    ['sign-in', AWAY, 'phone', { cookie: '__Host-xylem=session' }],
    ['sign-in', AWAY, 'phone', { 'xylem-authorization': 'Bearer token' }],
    [401, AWAY, undefined, { 'xylem-key': 'phone' }],
    [403, AWAY, 'phone', { 'sec-fetch-site': 'cross-site' }],
  ])
    assert.equal(decide(...args), expected, JSON.stringify(args));
});

test('a key and a public app admit only their sources, and no address that is unknown', () => {
  for (const [address, isAdmitted] of [
    [HOME, true],
    [`::ffff:${HOME}`, true],
    ['2001:db8::1', true],
    ['192.0.3.0', false],
    ['2001:db9::1', false],
    [undefined, false],
  ]) {
    assert.equal(decide(address, undefined, { 'xylem-key': 'near' }), isAdmitted ? 'near' : 403, address);
    assert.equal(decide(address, undefined, {}, [PUBLIC]), isAdmitted ? 'public' : 'sign-in', address);
  }
  assert.equal(decide(AWAY, undefined, { 'xylem-key': 'public' }, [key('public', { isPublic: true, sources })]), 401);
  assert.equal(decide(HOME, undefined, { 'xylem-authorization': 'Bearer token' }, [PUBLIC]), 'sign-in');
});

test('only a limited response is kept from shared caches, and only a valid certificate key is asked for', () => {
  const limited = [PUBLIC, { ...PUBLIC, sources: [] }].map((one) =>
    dependsOnSource(request(HOME, undefined, {}, [one])),
  );
  assert.deepEqual(limited, [true, false]);
  assert.deepEqual(
    KEYS.map((one) => acceptsCertificates([{ keys: [one] }])),
    [false, false, true, true, false],
  );
});

test('a request for credentials mentions certificates only if the host accepts one', async () => {
  for (const [expected, certificate, keys] of [
    [/but none arrived/, undefined, KEYS],
    [/Yours may have been revoked/, 'unknown', KEYS],
    [/^(?!.*certificate)/s, undefined, [key('secret')]],
  ]) {
    const refused = request(AWAY, certificate, {}, keys);
    const expectation = { status: 401, message: expected };
    assert.throws(() => new KeyAuthenticator({ record() {} }).authenticate(refused), expectation);
    await assert.rejects(authenticateAppRequest(refused, { browsers: { page: 'xylem.example' } }), expectation);
  }
});

test('a program without a valid key is refused in the way that makes it send one', async () => {
  const [JAVA, NODE] = [{ accept: 'text/html, image/gif, image/jpeg, */*; q=0.2' }, { 'sec-fetch-mode': 'cors' }];
  const imitate = (webKit) => ({ ...JAVA, 'user-agent': `Mozilla/5.0 AppleWebKit/${webKit} (KHTML, like Gecko)` });
  const SCRIPT = { ...NODE, 'sec-fetch-site': 'same-origin' };
  for (const [missingKeyStatus, headers, certificate, expected] of [
    [undefined, {}, undefined, '401 Basic'],
    [undefined, NODE, undefined, '401 Basic'],
    [undefined, SCRIPT, undefined, '401 Bearer'],
    [undefined, JAVA, undefined, '401 Basic'],
    [undefined, imitate('537.36'), undefined, '401 Basic'],
    [undefined, imitate('605.1.15'), undefined, '302'],
    [undefined, {}, 'old', '401 Basic'],
    ['401', imitate('605.1.15'), undefined, '401 Basic'],
    ['400', {}, undefined, '400'],
    ['400', JAVA, 'revoked', '400'],
    ['400', {}, 'old', '400'],
    ['400', SCRIPT, undefined, '401 Bearer'],
    ['400', { ...NAVIGATION, 'sec-fetch-site': 'none' }, undefined, '401 Bearer'],
  ]) {
    const sent = { ...request(AWAY, certificate, headers), app: { missingKeyStatus } };
    const authenticate = async () =>
      chooseAuthMethod(sent) === 'key'
        ? new KeyAuthenticator({ record() {} }).authenticate(sent)
        : authenticateAppRequest(sent, { browsers: { page: 'xylem.example' } });
    const {
      status,
      headers: { 'WWW-Authenticate': challenge = '' },
    } = await authenticate().catch((error) => error);
    assert.equal(`${status} ${challenge.split(' ')[0]}`.trim(), expected, JSON.stringify([missingKeyStatus, headers]));
  }
});
