import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findFormPostClient, refuseMistypedIssuer } from './openid-pages.ts';

test('a mistyped issuer gets 404 with the right one, and the pages of the web UI are served', () => {
  const discovery = '/.well-known/openid-configuration';
  const refusal = {
    status: 404,
    message: /issuer is https:\/\/a.example\/openid,/,
    headers: { 'Access-Control-Allow-Origin': '*' },
  };
  for (const path of [
    ...['', '/', '/oidc', '/openid/', `/openid${discovery}`].map((issuer) => issuer + discovery),
    ...['/openid', '/openid/', '/openid/jwks', '/.well-known/oauth-authorization-server/openid'],
  ])
    assert.throws(() => refuseMistypedIssuer(path, 'https://a.example'), refusal, path);
  for (const path of ['/', '/openid/authorize', '/openid/logout', '/open/openid', '/openids'])
    assert.equal(refuseMistypedIssuer(path, ''), undefined, path);
});

test('only a request for form_post names an app to which the page may post', () => {
  for (const [url, expected] of [
    ['/openid/authorize?client_id=a.example&response_mode=form_post', 'a.example'],
    ['/openid/authorize?client_id=a.example', ''],
    ['/apps?client_id=a.example&response_mode=form_post', ''],
  ])
    assert.equal(findFormPostClient(url), expected, url);
});
