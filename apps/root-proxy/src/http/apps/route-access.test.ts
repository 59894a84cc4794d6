import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeAppsWithOptions, encodeDistributedPolicy, readPolicy, withRouteRules } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { WebAppProxy } from './apps.ts';

const HOST = 'shop.example.com';
const OPEN = { name: 'open', allow: ['ann'], apps: [HOST] };

function createProxy(rules, deps = {}) {
  const apps = { [HOST]: { upstream: 'front.berlin:80', routes: { '/api': 'api.tokyo:80' } } };
  const policy = withRouteRules(readPolicy(JSON.stringify({ apps, rules })).policy);
  const authorizer = new DialAuthorizer(assert.fail);
  const sent = { rules: encodeDistributedPolicy(policy), appsWithOptions: encodeAppsWithOptions(policy.apps) };
  authorizer.update({ revision: 1n, policyVersion: 1n, groups: [], published: [], ...sent });
  const browsers = { page: 'xylem.example.com', seal: { encrypt: () => 'pass' } };
  return new WebAppProxy({ authorizer, browsers, listServerAddresses: () => [], ...deps });
}

test('the sign-in asks for the second factor that only a route needs', async () => {
  const principal = { user: 'ann', token: 'token', lastMfaAt: async () => 0 };
  const factor = { name: 'careful', allow: ['ann'], sites: ['tokyo'], nodes: ['api'], mfa: '10m' };
  assert.equal(await createProxy([OPEN]).passFor(HOST, principal), 'pass');
  await assert.rejects(createProxy([OPEN, factor]).passFor(HOST, principal), /rule careful/);
});

for (const [sites, isServed] of [
  [['berlin', 'tokyo'], true],
  [['berlin'], false],
  [['tokyo'], false],
])
  test(`a site proxy that reaches ${sites.join(' and ')} ${isServed ? 'serves' : 'passes on'} the app`, () => {
    const proxy = createProxy([OPEN], { isServedHere: ({ leaf }) => sites.includes(leaf) });
    assert.equal(proxy.isApp(HOST), isServed);
  });
