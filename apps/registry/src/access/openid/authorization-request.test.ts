import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RECENT_LOGIN_MS } from '../../accounts/users/issue-times.ts';
import {
  chooseFormTarget,
  dropReauthentication,
  formatErrorResponse,
  readErrorDescription,
} from './authorization-request.ts';

test('only a recent login meets the demand for a new sign-in', () => {
  const query = 'prompt=login+consent&max_age=60';
  for (const [login, expected] of [
    [{ issuedAtMs: Date.now() }, [true, 'prompt=consent']],
    [{ issuedAtMs: Date.now() - RECENT_LOGIN_MS }, [false, query]],
    [undefined, [false, query]],
  ]) {
    const params = new URLSearchParams(query);
    assert.deepEqual([dropReauthentication(params, login), params.toString()], expected);
  }
});

test("an error response keeps the address's own query, and has a state only if the request had one", () => {
  for (const [request, expected] of [
    [{ redirect_uri: 'https://a.example/x?y=1', state: 'a&b' }, 'https://a.example/x?y=1&error=e&state=a%26b&iss=i'],
    [{ redirect_uri: 'https://a.example/x?y=1', response_mode: 'fragment' }, 'https://a.example/x?y=1#error=e&iss=i'],
    [{ redirect_uri: 'app.immich:///oauth-callback', state: '' }, 'app.immich:///oauth-callback?error=e&iss=i'],
  ]) {
    assert.equal(formatErrorResponse(new URLSearchParams(request), 'i', 'e'), expected);
    assert.equal(readErrorDescription(expected), 'e');
  }
  assert.equal(readErrorDescription('https://a.example/?error=e&error_description=a+b'), 'a b');
});

test("a form_post moves to the current port only from another of the server's ports", () => {
  const issuers = {
    current: 'https://x.example/openid',
    all: ['https://x.example/openid', 'https://x.example:8443/openid'],
  };
  for (const [target, expected = target] of [
    ['https://a.example/cb', 'https://a.example'],
    ['https://a.example:8443/cb', 'https://a.example'],
    ['https://a.example:8006/cb'],
    ['https://b.example:8443/cb'],
    ['other.app://a.example/cb'],
  ])
    assert.equal(chooseFormTarget(target, 'a.example', issuers), expected);
});
