import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { hashSecret } from '../../store/hashed-secrets.ts';
import { NO_SECRET } from '../../store/records/openid-records.ts';
import { OpenIdEndpoints } from './endpoints.ts';
import { Issuers } from './issuers.ts';

const key = generateKeyPairSync('rsa', { modulusLength: 2_048 }).privateKey.export({ format: 'jwk' });
const redirectUris = [
  'app.example:/cb',
  'https://spa.example/cb',
  'http://127.0.0.1/cb',
  'http://[::1]',
  'http://localhost:8/fixed',
];
const CLIENTS = [
  { host: 'desktop', secretHash: NO_SECRET, redirectUris },
  { host: 'wiki', secretHash: hashSecret('right'), redirectUris },
];
const endpoints = new OpenIdEndpoints({
  activePolicy: { catchUp: async () => undefined, rules: { policy: {} } },
  clients: {
    issuers: new Issuers('root.example:443'),
    find: async (id) => CLIENTS.find(({ host }) => host === id),
    failures: { note: async () => undefined },
  },
  keys: { list: async () => [{ ...key, kid: 'k' }] },
  tokens: { find: async () => undefined },
  verifier: { accessToken: async () => ({ kind: 'refused' }) },
});

test('HTTP Basic with an empty password authenticates only a client without a secret', async () => {
  // The token is unknown, so `invalid_grant` shows that the client was accepted.
  for (const [basic, extra, expected] of [
    ['desktop:', '', '400 invalid_grant'],
    ['desktop:', '&client_id=desktop', '400 invalid_grant'],
    ['desktop:', '&client_id=wiki', '400 invalid_request'],
    ['desktop:any', '', '401 invalid_client Basic'],
    ['wiki:', '', '401 invalid_client Basic'],
    ['wiki:right', '', '400 invalid_grant'],
  ]) {
    const { status, body, challenge } = await endpoints.answer({
      method: 'POST',
      path: '/openid/token',
      authorization: `Basic ${btoa(basic)}`,
      contentType: 'application/x-www-form-urlencoded',
      body: `grant_type=refresh_token&refresh_token=unknown${extra}`,
    });
    assert.equal(`${status} ${JSON.parse(body).error} ${challenge.split(' ')[0]}`.trim(), expected, basic + extra);
  }
});

test('a loopback address without a port stands for any port, for a client without a secret', async () => {
  const pkce = { code_challenge: 'x'.repeat(43), code_challenge_method: 'S256' };
  for (const [client_id, redirect_uri, expected] of [
    ['desktop', 'http://127.0.0.1:50123/cb', 'http://127.0.0.1:50123/cb'],
    ['desktop', 'http://[::1]:50123', 'http://[::1]:50123/'],
    ['desktop', 'http://127.0.0.1:50123/other', ''],
    ['desktop', 'http://127.0.0.1:70000/cb', ''],
    ['desktop', 'http://127.0.0.1:1@other.example/cb', ''],
    ['desktop', 'http://localhost:9/fixed', ''],
    ['wiki', 'http://127.0.0.1:50123/cb', ''],
  ]) {
    const query = new URLSearchParams({ client_id, redirect_uri, response_type: 'code', scope: 'openid', ...pkce });
    const { outcome, location } = await endpoints.authorize({ query: query.toString(), accessToken: '' });
    assert.deepEqual([outcome, location.split('?')[0]], [expected ? 'needs-login' : 'refused', expected], redirect_uri);
  }
});

test('the user must consent only if neither a secret nor HTTPS identifies the program', async () => {
  const pkce = { code_challenge: 'x'.repeat(43), code_challenge_method: 'S256' };
  for (const [client_id, redirect_uri, expected] of [
    ['desktop', 'http://127.0.0.1:50123/cb', true],
    ['desktop', 'app.example:/cb', true],
    ['desktop', 'https://spa.example/cb', undefined],
    ['wiki', 'app.example:/cb', undefined],
  ]) {
    const query = new URLSearchParams({ client_id, redirect_uri, response_type: 'code', scope: 'openid', ...pkce });
    const { outcome, needsConsent } = await endpoints.authorize({ query: query.toString(), accessToken: '' });
    assert.deepEqual([outcome, needsConsent], ['needs-login', expected], redirect_uri);
  }
});
