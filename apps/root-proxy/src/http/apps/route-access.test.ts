import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeAppsWithOptions, encodeDistributedPolicy, readPolicy, withRouteRules } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { findCloseCause } from '../../routing/close-cause.ts';
import { WebAppProxy } from './apps.ts';

const HOST = 'shop.example.com';
const OPEN = { name: 'open', allow: ['ann'], apps: [HOST] };

function createAuthorizer(rules) {
  const apps = { [HOST]: { upstream: 'front.berlin:80', routes: { '/api': 'api.tokyo:80' } } };
  const policy = withRouteRules(readPolicy(JSON.stringify({ apps, rules })).policy);
  const authorizer = new DialAuthorizer(assert.fail);
  const sent = { rules: encodeDistributedPolicy(policy), appsWithOptions: encodeAppsWithOptions(policy.apps) };
  authorizer.update({ revision: 1n, policyVersion: 1n, groups: [], published: [], ...sent });
  return authorizer;
}

function createProxy(rules, deps = {}) {
  const authorizer = createAuthorizer(rules);
  const browsers = { page: 'xylem.example.com', seal: { encrypt: () => 'pass' } };
  return new WebAppProxy({ authorizer, browsers, listServerAddresses: () => [], ...deps });
}

test('the sign-in asks for the second factor that only a route needs', async () => {
  const principal = { user: 'ann', token: 'token', lastMfaAt: async () => 0 };
  const factor = { name: 'careful', allow: ['ann'], sites: ['tokyo'], nodes: ['api'], mfa: '10m' };
  assert.equal(await createProxy([OPEN]).passFor(HOST, principal), 'pass');
  await assert.rejects(createProxy([OPEN, factor]).passFor(HOST, principal), /rule careful/);
});

const allowSite = (site) => ({ name: site, allow: ['ann'], sites: [site], nodes: ['*'] });
for (const { subject, rule, app, staysOpen } of [
  { subject: 'the app', rule: OPEN, app: HOST, staysOpen: true },
  { subject: "the app's own upstream", rule: allowSite('berlin'), app: HOST, staysOpen: true },
  { subject: "only the route's node", rule: allowSite('tokyo'), app: HOST, staysOpen: false },
  { subject: "only the route's node", rule: allowSite('tokyo'), staysOpen: true },
])
  test(`under a rule for ${subject}, a connection to ${app ? 'the route' : 'that node'} ${staysOpen ? 'stays open' : 'closes'}`, () => {
    const dial = { user: 'ann', leaf: 'tokyo', node: 'api', port: 80, app };
    assert.equal(findCloseCause(createAuthorizer([rule]), dial, undefined) === undefined, staysOpen);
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
