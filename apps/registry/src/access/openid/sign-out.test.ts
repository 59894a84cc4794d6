import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SignJWT, exportJWK, generateKeyPair } from 'jose';
import { Issuers } from './issuers.ts';
import { findReturnAddress, readClientId } from './sign-out.ts';

test('an ID token names its client even after it has expired, unless it is forged or contradicts client_id', async () => {
  const [own, other] = await Promise.all([0, 1].map(() => generateKeyPair('RS256', { extractable: true })));
  const keys = [{ ...(await exportJWK(own.privateKey)), kid: 'k' }];
  const sign = ({ privateKey }) =>
    new SignJWT({ aud: 'wiki', exp: 1 }).setProtectedHeader({ alg: 'RS256', kid: 'k' }).sign(privateKey);
  for (const [query, expected] of [
    ['client_id=wiki', 'wiki'],
    [`id_token_hint=${await sign(own)}`, 'wiki'],
    [`id_token_hint=${await sign(own)}&client_id=wiki`, 'wiki'],
    [`id_token_hint=${await sign(own)}&client_id=git`, ''],
    [`id_token_hint=${await sign(other)}&client_id=wiki`, ''],
    ['id_token_hint=x', ''],
    ['', ''],
  ])
    assert.equal(await readClientId(new URLSearchParams(query), keys), expected, query);
});

test("a sign-out returns only to the app's front page or to a redirect address", () => {
  const client = { host: 'wiki.example', redirectUris: ['https://wiki.example/bye?x=1'] };
  for (const [asked, expected] of [
    ['https://wiki.example', 'https://wiki.example/?state=s'],
    ['http://wiki.example/', 'https://wiki.example/?state=s'],
    ['https://wiki.example/bye?x=1', 'https://wiki.example/bye?x=1&state=s'],
    ['https://wiki.example/bye', undefined],
    ['https://other.example/', undefined],
    ['', undefined],
  ]) {
    const params = new URLSearchParams({ post_logout_redirect_uri: asked, state: 's' });
    assert.equal(findReturnAddress(params, client, new Issuers('root.example:443')), expected, asked);
  }
});
