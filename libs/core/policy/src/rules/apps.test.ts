import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { decodeAppsWithOptions, encodeAppsWithOptions } from '../file/apps.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { listAccess } from '../report/list-access.ts';
import { resolveRequest } from './approvals.ts';
import { findDialledApp, listRuleApps, toAppHost } from './apps.ts';
import { APP_RULES, CAPABILITIES } from './capabilities.ts';
import { allowedSshLogins, evaluatePolicy, evaluatePolicyForAnyPort, mayPublish } from './decide.ts';
import { formatDenial } from './explain.ts';
import { evaluateGrant, listPrivileges } from './grant.ts';
import { findMfaDenial } from './mfa.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy, PolicyQuery } from './types.ts';

const TEXT = `admins: [alice]
apps:
  photos.test: web.home:80
  notes.test: web.home:80
  wiki.test: web.home:3000
  git.test: { exclusive: true, upstream: 'web.home:3000' }
  far.test: web.oslo:80
rules:
  - { name: broad, allow: [alice, bob, eve], sites: [home], nodes: ['*'], publish: ['*.test'] }
  - { name: family, allow: [carol, frank], apps: [Photos.test, far.test, gone.test] }
  - { name: no-notes, deny: [bob], apps: [notes.test] }
  - { name: no-port, deny: [frank], sites: [home], nodes: ['web:80'] }
  - { name: careful, allow: [eve], apps: [notes.test], mfa: 5m }
  - { name: over, allow: [gina], apps: [photos.test], until: 2001-01-01 }
  - { name: ask, allow: [dan], apps: [photos.test, git.test], requestable: { approvers: [alice], maxDuration: 1h } }
`;
const nowMs = Date.UTC(2026, 0);

function read(text: string) {
  const outcome = readNewPolicy(text);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return outcome;
}

const { policy, warnings } = read(TEXT);
const ask = (user: string, port: number, app?: string): PolicyQuery => ({
  user,
  groups: [],
  leaf: 'home',
  node: 'web',
  port,
  app,
  nowMs,
});
const distribute = (sent: Policy, capabilities?: string[]): Policy =>
  decodeDistributedPolicy(encodeDistributedPolicy(sent), capabilities) ?? assert.fail('unreadable');

for (const [what, query, expected] of [
  ['an app rule opens its app', ask('carol', 80, 'photos.test'), 'allowed by family'],
  ['but not its port', ask('carol', 80), 'denied'],
  ['nor another app on the port', ask('carol', 80, 'notes.test'), 'denied'],
  ["nor another port under the app's name", ask('carol', 22, 'photos.test'), 'denied'],
  ["nor another node under the app's name", { ...ask('carol', 80, 'photos.test'), node: 'db' }, 'denied'],
  ['nor this site under the name of an app elsewhere', ask('carol', 80, 'far.test'), 'denied'],
  ['nor a database', { ...ask('carol', 80, 'photos.test'), isDatabase: true }, 'denied'],
  ['an unknown app opens nothing', ask('carol', 80, 'gone.test'), 'denied'],
  ['an expired app rule opens nothing', ask('gina', 80, 'photos.test'), 'denied'],
  ['a requestable app rule opens nothing', ask('dan', 80, 'photos.test'), 'denied'],
  ['a port rule opens every app on the port', ask('bob', 80, 'photos.test'), 'allowed by broad'],
  ['a deny rule for an app overrides a port rule', ask('bob', 80, 'notes.test'), 'denied by no-notes'],
  ['a deny rule for an app closes its port', ask('bob', 80), 'denied by port.no-notes'],
  ['to its own subjects only', ask('alice', 80), 'allowed by broad'],
  ['and no other port', ask('bob', 81), 'allowed by broad'],
  ['a deny rule for a port overrides an app rule', ask('frank', 80, 'photos.test'), 'denied by no-port'],
  ['a second factor applies to its app', ask('eve', 80, 'notes.test'), 'allowed by broad with careful'],
  ['and to no other', ask('eve', 80, 'photos.test'), 'allowed by broad'],
  ['but closes the port', ask('eve', 80), 'denied by port.careful'],
  ['an exclusive app closes its port', ask('alice', 3000), 'denied by exclusive.git.test'],
  ['without telling a user who has no access', ask('carol', 3000), 'denied'],
  ['an exclusive app opens', ask('alice', 3000, 'git.test'), 'allowed by broad'],
  ['and so does its neighbour', ask('alice', 3000, 'wiki.test'), 'allowed by broad'],
] as const)
  test(`${what}, in a registry, a root proxy and an agent`, () => {
    for (const held of [policy, distribute(policy), distribute(slicePolicyForLeaf(policy, 'home'))]) {
      const { allowed, rule, mfa } = evaluatePolicy(held, query);
      assert.equal(
        `${allowed ? 'allowed' : 'denied'}${rule ? ` by ${rule}` : ''}${mfa ? ` with ${mfa.rule}` : ''}`,
        expected,
      );
    }
  });

test('only a root proxy can name an app, and not for SSH', () => {
  const dial = { who: { $case: 'session' }, app: 'photos.test' };
  assert.equal(findDialledApp(dial), 'photos.test');
  for (const change of [
    { who: { $case: 'certificate' } },
    { who: undefined },
    { wantsHostKey: true },
    { sshLogin: {} },
    { app: '' },
  ])
    assert.equal(findDialledApp({ ...dial, ...change }), undefined, JSON.stringify(change));
});

test('an app rule gives no account and no default port', () => {
  const request = { ...ask('carol', 80, 'photos.test'), aliases: [], isRecorded: false, isSealed: false };
  const grant = evaluateGrant(policy, request, nowMs);
  assert.ok(grant.kind === 'grant');
  assert.deepEqual([listPrivileges(policy, request, grant), allowedSshLogins(policy, request)], [[], []]);
  assert.equal(evaluatePolicyForAnyPort(policy, ask('carol', 0)).allowed, false);
});

test('an exclusive app can be shared, but its port cannot be published', () => {
  assert.equal(mayPublish(policy, ask('alice', 3000), 'git.test/alice'), true);
  assert.equal(mayPublish(policy, ask('alice', 3000), 'public.test'), false);
  assert.equal(mayPublish(policy, ask('alice', 80), 'public.test'), true);
});

test("a rule's subjects cannot publish the port of its app", () => {
  for (const user of ['bob', 'eve']) assert.equal(mayPublish(policy, ask(user, 80), 'public.test'), false);
});

test('denials and warnings name the app', () => {
  const deny = (query: PolicyQuery) => formatDenial(evaluatePolicy(policy, query), query);
  assert.match(deny(ask('alice', 3000)), /^web.home:3000 is closed .* the app git.test is exclusive/);
  assert.match(deny(ask('bob', 80)), /^rule port.no-notes closes web.home:80 .* by bob, .* restricts notes.test there/);
  assert.match(
    evaluatePolicy(policy, ask('eve', 80)).reason,
    /^rule port.careful closes .* by user:eve, .* overrides rule broad/,
  );
  assert.match(deny(ask('dan', 80, 'photos.test')), /xylem access request photos.test --for/);
  assert.match(evaluatePolicy(policy, ask('carol', 80)).reason, /only the app photos.test, not web.home:80/);
  assert.match(evaluatePolicy(policy, ask('gina', 80, 'photos.test')).reason, /^rule over has expired/);
  const careful = ask('eve', 80, 'notes.test');
  assert.match(findMfaDenial(evaluatePolicy(policy, careful).mfa, careful, 0, nowMs), /: notes.test requires/);
  assert.deepEqual(
    warnings.map((warning) => warning.split(/;| at /)[0]),
    ['rule family: there is no app gone.test', 'rule over expired'],
  );
});

test('an app rule takes no key that selects or grants anything else', () => {
  for (const keys of ['allow: [a], sites: [x]', 'allow: [a], nodes: [x]', 'allow: [a], publish: [80]', 'seal: [a]'])
    assert.match(JSON.stringify(readNewPolicy(`rules: [{ name: r, apps: [a.test], ${keys} }]`)), /has both apps and/);
});

test('an approval covers only the requested apps', () => {
  for (const [part, expected] of [
    [{}, ['photos.test', 'git.test']],
    [{ targets: [{ node: 'git', leaf: 'test', port: 0 }] }, ['git.test']],
    [{ targets: [{ node: 'web', leaf: 'home', port: 80 }] }, []],
    [{ labels: [{ key: 'env', values: ['prod'] }] }, []],
  ] as const) {
    const request = { id: '1', parts: [{ rule: 'ask', ...part }], durationMs: 1, untilMs: nowMs + 1 };
    const rules = resolveRequest(policy, request, ask('dan', 0)).flatMap((approval) => approval.rules);
    const queries = [ask('dan', 80), ask('dan', 80, 'photos.test'), ask('dan', 3000, 'git.test')];
    const open = queries.filter((query) => evaluatePolicy(distribute({ ...policy, rules }), query).allowed);
    assert.deepEqual(
      open.map(({ app }) => app),
      expected,
    );
  }
});

test('for a reader without app rules, an app rule grants no port, and a closed port stays closed', () => {
  const older = distribute(
    policy,
    CAPABILITIES.filter((name) => name !== APP_RULES),
  );
  const open = (port: number) =>
    ['alice', 'bob', 'carol', 'eve'].filter((user) => evaluatePolicy(older, ask(user, port)).allowed);
  assert.deepEqual([open(80), open(3000)], [['alice'], []]);
  assert.equal(older.apps?.has('notes.test'), false);
  assert.deepEqual(older.apps?.get('photos.test'), policy.apps?.get('photos.test'));
  const sent = encodeAppsWithOptions(policy.apps);
  assert.deepEqual([...decodeAppsWithOptions(sent).apps.keys()], ['notes.test', 'git.test']);
  assert.deepEqual(decodeAppsWithOptions(sent.replace(APP_RULES, 'later')).unreadable, ['notes.test']);
});

test('a comparison tells an app from its port', () => {
  const compare = (from: string, to: string) =>
    diffPolicyAccess([read(TEXT.replace(to, from)).policy, policy], new Map(), nowMs).changes.map(
      ({ subject, kind, access }) => `${subject} ${kind} ${access}`,
    );
  assert.deepEqual(compare('', 'Photos.test, '), ['user:carol gains app photos.test on web.home port 80']);
  assert.deepEqual(compare('deny: [x]', 'deny: [bob]'), [
    'user:bob loses web.home port 80',
    'user:bob loses app notes.test on web.home port 80',
  ]);
  assert.deepEqual(compare('', 'exclusive: true, '), [
    'everyone changes app wiki.test',
    'everyone changes app git.test',
    ...['alice', 'bob', 'eve'].map((user) => `user:${user} loses web.home port 3000`),
  ]);
});

test('a report lists who has only an app, and leaves out a closed port', () => {
  const period = { fromMs: nowMs, untilMs: nowMs + 1 };
  const users = ['alice', 'bob', 'carol', 'eve', 'frank'].map((name) => ({
    name,
    period,
    kind: 'user',
    groups: [],
    logins: [],
    needsMfaToLogIn: false,
  }));
  const sites = [
    { period, leaf: 'home', labels: undefined, nodes: [{ name: 'web', isCluster: false }], hasAllNodes: true },
  ];
  const report = (port: number): string[] => {
    const steps = listAccess({ period, policy, approved: [], users, sites }, { leaf: 'home', node: 'web', port });
    for (let step = steps.next(); ; step = steps.next())
      if (step.done === true)
        return step.value.map(
          (row) =>
            `${row.users
              .slice()
              .map(({ name }) => name)
              .join()} ${row.app ?? 'port'}`,
        );
  };
  assert.deepEqual(report(80).sort(), [
    'alice port',
    'bob,eve photos.test',
    'carol photos.test',
    'eve notes.test',
    'eve notes.test',
  ]);
  assert.deepEqual(report(3000), ['alice,bob,eve git.test', 'alice,bob,eve wiki.test']);
});

test('a policy warns of app options that cannot do what they seem to', () => {
  const rules = [
    { name: 'no', deny: ['dave'], apps: ['a.example'] },
    { name: 'b', allow: ['eve'], apps: ['b.example'] },
  ];
  for (const [options, expected] of [
    [{}, /^$/],
    [{ exclusive: true }, /^$/],
    [{ exclusive: true, cookieDomain: 'a.example' }, /^app b.example: browsers refuse its cookies for a.example/],
    [{ exclusive: true, embedOrigins: ['https://home.b.example:8443'] }, /^$/],
    [{ exclusive: true, embedOrigins: ['https://a.example'] }, /^app b.example: .* from pages of https:..a.example;/],
    [{ exclusive: true, hostHeader: 'A.example:80' }, /^app b.example: its hostHeader leads its users to a.example/],
  ] as const) {
    const apps = { 'a.example': 'web.home:80', 'b.example': { upstream: 'web.home:80', ...options } };
    const found = read(JSON.stringify({ rules, apps })).warnings;
    assert.match(found.filter((each) => each.includes('.example')).join(), expected);
  }
});

test('exclusive apps with long, similar names get distinct and valid rule names', () => {
  const stem = 'a'.repeat(44);
  const apps = [1, 2, 3].map((port) => `${stem}--${port}.test: { upstream: 'web.home:${port}', exclusive: true }`);
  const { rules } = distribute(read(`rules: []\napps: { ${apps.join(', ')} }`).policy);
  assert.deepEqual(
    rules.map(({ name }) => name),
    ['', '-2', '-3'].map((suffix) => `exclusive.${stem}${suffix}`),
  );
});

test('a name with a port is no app, and neither is an unknown name in a rule', () => {
  assert.deepEqual(
    [0, 80].map((port) => toAppHost({ node: 'git', leaf: 'test', port })),
    ['git.test', undefined],
  );
  assert.deepEqual(
    listRuleApps(policy.rules[1]).map(({ host }) => host),
    ['photos.test', 'far.test'],
  );
});

test('a rule that must be requested neither restricts its app nor is explained as access', () => {
  const { apps } = read(TEXT.replace('requestable:', 'mfa: 5m, requestable:')).policy;
  assert.equal(apps.get('photos.test').isRestricted, undefined);
  assert.doesNotMatch(evaluatePolicy(policy, ask('dan', 80)).reason, /rule ask allows/);
});
