import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { describeLosses } from '../diff/losses.ts';
import { decodeAppsWithOptions, encodeAppsWithOptions } from '../file/apps.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { formatPolicyProblem, readNewPolicy } from '../file/read-policy.ts';
import { listAccess } from '../report/list-access.ts';
import { findDialledApp, listCheckedUpstreams } from './apps.ts';
import { evaluatePolicy } from './decide.ts';
import { indexIdentityHeaders } from './identity-headers.ts';
import { withRouteRules } from './route-rules.ts';
import { encodeNamedApp, listUpstreams } from './routes.ts';
import { slicePolicyForLeaf } from './rule-index.ts';

const SHOP = 'shop.example.com';
const API = { leaf: 'tokyo', node: 'api', port: 8080 };
const ROUTED = { upstream: 'front.berlin:3000', routes: { '/api': 'api.tokyo:8080' } };
const PORT = { sites: ['berlin'], nodes: ['front:3000'] };
const OPEN = { name: 'open', allow: ['ann'], apps: [SHOP] };
const LABELS = new Map([['berlin', { labels: { env: 'dev' }, nodes: new Map() }]]);

const parse = (rules, apps = { [SHOP]: ROUTED }) => readNewPolicy(JSON.stringify({ apps, rules }));

function read(rules, apps) {
  const outcome = parse(rules, apps);
  assert.ok(outcome.ok, outcome.problems?.map(formatPolicyProblem).join('\n'));
  return { ...outcome.policy, siteLabels: LABELS };
}

/** Returns the policy that the agents of the route's site receive. */
const sendToAgent = (policy) => encodeDistributedPolicy(slicePolicyForLeaf(withRouteRules(policy), 'tokyo'));
const decide = (policy, app) => evaluatePolicy(policy, { user: 'ann', groups: [], nowMs: 0, ...API, app });

for (const [name, rules, route, port] of [
  ['no rule', [], false, false],
  ['an app rule', [OPEN], true, false],
  ["a rule for the app's own port", [{ name: 'p', allow: ['ann'], ...PORT }], true, false],
  ['a rule for another port', [{ name: 'p', allow: ['ann'], sites: ['berlin'], nodes: ['front:22'] }], false, false],
  ['a rule for another user', [{ name: 'p', allow: ['bob'], ...PORT }], false, false],
  ['a rule for matching labels', [{ name: 'p', allow: ['ann'], labels: { env: 'dev' } }], true, false],
  ['a rule for other labels', [{ name: 'p', allow: ['ann'], labels: { env: 'prod' } }], false, false],
  [
    'a requestable rule',
    [{ name: 'p', allow: ['ann'], ...PORT, requestable: { approvers: ['bob'], maxDuration: '1h' } }],
    false,
    false,
  ],
  [
    'a database rule',
    [{ name: 'p', allow: ['ann'], sites: ['berlin'], nodes: ['*'], databaseRoles: ['r'] }],
    false,
    false,
  ],
  ["a deny rule for the app's own port", [OPEN, { name: 'd', deny: ['ann'], ...PORT }], false, false],
  ["a seal rule for the app's own port", [OPEN, { name: 's', seal: ['ann'], ...PORT }], false, false],
  [
    "a deny rule for the route's port",
    [OPEN, { name: 'd', deny: ['ann'], sites: ['tokyo'], nodes: ['*'] }],
    false,
    false,
  ],
  ['a rule for everything', [{ name: 'all', allow: ['ann'], sites: ['*'], nodes: ['*'] }], true, true],
  [
    'a deny rule for the app',
    [
      { name: 'all', allow: ['ann'], sites: ['*'], nodes: ['*'] },
      { name: 'd', deny: ['ann'], apps: [SHOP] },
    ],
    false,
    false,
  ],
])
  test(`under ${name as string}, an agent in another site ${route ? 'allows' : 'denies'} the route, and ${port ? 'allows' : 'denies'} its port`, () => {
    const policy = decodeDistributedPolicy(sendToAgent(read(rules)));
    assert.deepEqual([decide(policy, SHOP).allowed, decide(policy, undefined).allowed], [route, port]);
  });

test("a route keeps the expiry and the second factor of a rule for the app's own port", () => {
  const policy = read([{ name: 'p', allow: ['ann'], ...PORT, mfa: '10m', until: '2090-01-01T00:00:00Z' }]);
  const { mfa, untilMs } = decide(decodeDistributedPolicy(sendToAgent(policy)), SHOP);
  assert.deepEqual([mfa, untilMs], [{ rule: 'route.p', maxAgeMs: 600_000 }, Date.UTC(2090, 0)]);
});

for (const key of [SHOP, '*.preview.example'])
  test(`a dial and the distributed rules name a route of ${key} by the same alias`, () => {
    const sent = JSON.parse(sendToAgent(read([{ ...OPEN, apps: [key] }], { [key]: ROUTED })));
    const alias = encodeNamedApp({ ...API, host: key, isRoute: true });
    assert.match(alias, /^xylem-route-[0-9a-f]{8}\.[a-z.-]+$/);
    assert.deepEqual([sent.rules[0].apps, sent.upstreams], [[alias], [[alias, API]]]);
    assert.equal(findDialledApp({ who: { $case: 'session' }, app: alias }), key);
    assert.equal(decide(decodeDistributedPolicy(JSON.stringify(sent)), key).allowed, true);
  });

test("a route has its own connection options, and the app's other options", () => {
  const pin = `sha256:${'a'.repeat(64)}`;
  const routes = { '/media': { upstream: 'https://media.tokyo', pin }, '/api': 'api.tokyo:8080' };
  const { apps } = read([], {
    [SHOP]: { upstream: 'https://front.berlin', protocol: 'http2', hostHeader: 'h', routes },
  });
  const received = decodeAppsWithOptions(encodeAppsWithOptions(apps)).apps.get(SHOP);
  assert.deepEqual(listUpstreams(received).slice(1), [
    { ...API, options: { hostHeader: 'h' } },
    {
      leaf: 'tokyo',
      node: 'media',
      port: 443,
      options: { hostHeader: 'h', trust: { kind: 'pin', fingerprints: [pin] } },
    },
  ]);
  assert.deepEqual(listCheckedUpstreams({ apps }, 'tokyo'), [
    { node: 'api', port: 8080 },
    { node: 'media', port: 443, serverName: 'h' },
  ]);
});

test('an exclusive app closes the ports of its routes, and plain identity headers need all of them closed', () => {
  const all = [{ name: 'all', allow: ['ann'], sites: ['*'], nodes: ['*'] }];
  const policy = read(all, { [SHOP]: { ...ROUTED, exclusive: true } });
  const received = decodeDistributedPolicy(sendToAgent(policy));
  assert.deepEqual([decide(received, SHOP).allowed, decide(received, undefined).reservedFor], [true, SHOP]);
  assert.equal(indexIdentityHeaders(policy.apps).get(SHOP), 'plain');
  const half = read(all, { [SHOP]: ROUTED, 'a.example.com': { upstream: ROUTED.upstream, exclusive: true } });
  assert.equal(indexIdentityHeaders(half.apps).get(SHOP), 'signed');
});

test('a route that sends the Host of a denied app to its upstream is denied too', () => {
  const apps = { 'api.example.com': 'api.tokyo:8080', [SHOP]: { ...ROUTED, hostHeader: 'api.example.com' } };
  const policy = read([OPEN, { name: 'd', deny: ['ann'], apps: ['api.example.com'] }], apps);
  assert.equal(decide(policy, SHOP).rule, 'alias.d');
});

for (const [routes, problem] of [
  ...['/', 'api', '/api/', '/api/*', '/a//b', '/a/../b', '/a%2Fb', '/a;b', '/a?b', '/.xylem', '/.xylem/enter'].map(
    (path) => [{ [path]: 'api.tokyo:80' }, /invalid route .*; write a path such as \/api/],
  ),
  [{ '/api': 'https://api.tokyo/v1' }, /URL without a path/],
  [{ '/api': { upstream: 'api.tokyo:80', ca: 'system' } }, /need an https:\/\/ upstream/],
  [
    { '/api': { upstream: 'api.tokyo:80', exclusive: true } },
    /valid keys are upstream, ca, pin, serverName, protocol$/,
  ],
  [Object.fromEntries(Array.from({ length: 33 }, (_, index) => [`/${index}`, 'a.b:1'])), /more than 32 routes/],
])
  test(`the routes ${JSON.stringify(routes).slice(0, 60)} are refused`, () =>
    assert.match(parse([], { [SHOP]: { ...ROUTED, routes } }).problems[0].message, problem));

test('an alias is no name for an app, and a rule must fit what older agents read', () => {
  const alias = encodeNamedApp({ ...API, host: SHOP, isRoute: true });
  assert.match(parse([], { [alias]: 'a.b:1' }).problems[0].message, /is reserved/);
  assert.match(parse([{ ...OPEN, apps: [alias] }]).problems[0].message, /is reserved/);
  const apps = Object.fromEntries(Array.from({ length: 129 }, (_, index) => [`a${index}.example.com`, ROUTED]));
  assert.match(parse([{ ...OPEN, apps: Object.keys(apps) }], apps).problems[0].message, /more than 256 upstreams/);
});

for (const rule of [
  OPEN,
  { name: 'p', allow: ['ann'], ...PORT },
  { name: 'l', allow: ['ann'], labels: { env: 'dev' } },
]) {
  test(`under the rule ${rule.name}, a review lists a new route as new access`, () => {
    const policies = [read([rule], { [SHOP]: ROUTED.upstream }), read([rule])];
    const { changes } = diffPolicyAccess(policies, new Map([['ann', []]]), 0);
    assert.deepEqual(
      changes.map(({ subject, kind, access }) => `${subject} ${kind} ${access.replace(/ \(except .*\)/, '')}`),
      [`user:ann gains app ${SHOP} on api.tokyo port 8080`],
    );
  });

  test(`under the rule ${rule.name}, a report lists the route under the name of its app`, () => {
    const period = { fromMs: 0, untilMs: Infinity };
    const sites = ['berlin', 'tokyo'].map((leaf) => ({
      leaf,
      period,
      labels: LABELS.get(leaf),
      nodes: [],
      hasAllNodes: false,
    }));
    const users = [{ name: 'ann', kind: 'person', groups: [], logins: [], period }];
    const steps = listAccess({ policy: read([rule]), approved: [], period, sites, users }, { leaf: 'tokyo' });
    let step = steps.next();
    while (step.done !== true) step = steps.next();
    assert.deepEqual(
      step.value.map((row) => [row.rule.name, row.app, row.targets[0].host, row.ports]),
      [[rule.name, SHOP, 'api', [{ from: 8080, to: 8080 }]]],
    );
  });
}

test("a review warns that a changed route revokes the app's keys", () => {
  const keys = [{ at: SHOP, to: ROUTED.upstream, user: 'ann', isApp: true, keyNames: ['ci'] }];
  const [plain, routed] = [read([], { [SHOP]: ROUTED.upstream }).apps, read([]).apps];
  assert.match(describeLosses([plain, routed], keys)[0], /^changing the routes of the app .* revokes its keys: ci$/);
  assert.deepEqual(describeLosses([routed, routed], keys), []);
});
