import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { TestContext } from 'node:test';
import { Secret } from '@xylem/pki';
import { redeemCode } from './oidc-code-flow.ts';
import { ProviderHttpClient } from './oidc-http.ts';
import type { ProviderRequest } from './oidc-http.ts';

const TOKENS = { id_token: 'a.b.c', access_token: 'access' };
const REDIRECT = 'https://Root.example:443/signed-in';

/** Redeems a code at a provider that responds with `json`. */
async function redeem(t: TestContext, json: object, status = 200) {
  const http = new ProviderHttpClient(undefined);
  const requests: ProviderRequest[] = [];
  t.mock.method(http, 'send', (request: ProviderRequest) => {
    requests.push(request);
    return Promise.resolve({ status, headers: {}, text: '', json });
  });
  const tokens = await redeemCode(http, {
    metadata: { issuer: 'https://idp.test', jwks_uri: '', token_endpoint: 'https://idp.test/token' },
    clientId: 'my-client.id',
    redirect: REDIRECT,
    verifier: 'verifier',
    response: { code: 'code' },
    credential: { kind: 'secret', secret: new Secret('my_secret+'), method: undefined },
    signal: t.signal,
  });
  return { tokens, request: requests[0] };
}

it('sends the redirect URI as it was written, and escapes no unreserved character of the credential', async (t) => {
  const { request } = await redeem(t, TOKENS);
  assert.equal(new URLSearchParams(request?.body).get('redirect_uri'), REDIRECT);
  assert.equal(request?.headers?.['authorization'], `Basic ${btoa('my-client.id:my_secret%2B')}`);
});

it('accepts a token response with empty members and no token type', async (t) => {
  const { tokens } = await redeem(t, { ...TOKENS, scope: null, refresh_token: '', expires_in: null });
  assert.deepEqual(tokens, { idToken: 'a.b.c', accessToken: 'access', scope: undefined });
});

it('reports an unusable token response as a fault of the provider', async (t) => {
  for (const [json, status, message] of [
    [{ access_token: 'access' }, 200, /no ID token/],
    [{ ...TOKENS, scope: ['openid'] }, 200, /token response is invalid: .*"scope"/],
    [{ ...TOKENS, token_type: 'mac' }, 200, /token response is invalid: .*token_type/],
    [{}, 503, /token request failed: HTTP 503/],
  ] as const)
    await assert.rejects(redeem(t, json, status), { kind: 'unavailable', message });
});
