import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OpenIdFailures, explainFailure, findFailureEndMs } from './failures.ts';
import { diagnoseTokenError, readCredentials } from './token-request.ts';

const client = { host: 'a.example', secretHash: 'x', redirectUris: ['https://a.example/cb'], createdAtMs: 1 };

test('a refused token request is explained, unless a sign-in has merely ended', () => {
  for (const [code, basic, body, expected, secretHash = 'x'] of [
    ['invalid_client', 'a%2Eexample:b', '', /wrong client secret; anyone can cause this.*set a.example --new-secret$/],
    [
      'invalid_client',
      '',
      'client_id=a.example',
      /no client secret; anyone can cause this.*set a.example --no-secret$/,
    ],
    ['invalid_client', '', 'client_id=a.example&client_secret=b', /its client has none/, 'none'],
    ['invalid_client', 'wiki:b', '', /client ID "wiki"; set it to a.example$/],
    ['invalid_grant', 'a.example:b', 'grant_type=authorization_code', /refused: why$/],
    ['invalid_grant', 'a.example:b', 'grant_type=refresh_token', /^nothing$/],
  ] as const) {
    const fields = new URLSearchParams(body);
    const credentials = readCredentials(basic && `Basic ${btoa(basic)}`, fields);
    const failure = diagnoseTokenError({ refusal: { code, detail: 'why' } }, client, credentials, fields);
    assert.match(failure ? explainFailure(failure, { ...client, secretHash }) : 'nothing', expected);
  }
});

test("the command for an unregistered address keeps the others, and holds the new one only at the app's origin", () => {
  for (const [detail, expected] of [
    ['http://a.example/x', 'https://a.example/x'],
    ['https://a.example/$(id)', "'https://a.example/$(id)'"],
    ['https://b.example/x', 'ADDRESS'],
    ['https://a.example/*', 'ADDRESS'],
    ['https://a.example:8443/x', 'ADDRESS'],
    ['other.app://a.example/x', 'ADDRESS'],
  ])
    assert.equal(
      explainFailure({ reason: 'address', detail }, client).split('run: ')[1],
      `xylem apps openid set a.example --redirect https://a.example/cb --redirect ${expected}`,
    );
});

test('a flood of failures causes few writes, and a record says when it ends', async () => {
  const plans = [];
  const failures = new OpenIdFailures({ commit: async (plan) => plans.push(plan) });
  for (let round = 0; round < 100; round += 1) await failures.note(client, { reason: 'other', detail: `${round}` });
  assert.equal(plans.length, 20);
  assert.equal(findFailureEndMs('{"reason":"other","detail":"","clientCreatedAtMs":1,"atMs":1}'), 86_400_001);
});
