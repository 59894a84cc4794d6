import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { decodeSiteLabels, getNodeLabels } from '../labels/site-labels.ts';
import type { SiteLabelMap } from '../labels/site-labels.ts';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { formatPolicyProblem, readNewPolicy } from '../file/read-policy.ts';
import { distribute, buildPolicy, ON_REQUEST } from '../testing/rules.ts';
import { evaluatePolicy, mayPublish } from './decide.ts';
import { LabelRuleResolver } from './label-rules.ts';
import { buildApprovedRule, findRequestableRules } from './requests.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy, PolicyQuery } from './types.ts';

function siteLabels(sites: Record<string, Record<string, string>>): SiteLabelMap {
  const decoded = Object.entries(sites).map(([leaf, { '*': own, ...nodes }]) =>
    decodeSiteLabels({
      leaf,
      labels: own === undefined ? [] : [own],
      nodes: Object.entries(nodes).map(([node, labels]) => ({ node, labels: [labels] })),
    }),
  );
  return new Map(decoded.map((site) => [site.leaf, site]));
}

const LABELS = siteLabels({
  berlin: { '*': 'env=prod,region=eu-west', db: 'role=db' },
  tokyo: { '*': 'env=dev', db: 'role=db' },
  lima: { db: 'env=prod,role=db' },
});

function toYaml(rules: readonly string[]): string {
  return `admins: [alice]\nrules:\n${rules.map((rule, index) => `  - { name: r${index}, ${rule} }\n`).join('')}`;
}

function parse(...rules: readonly string[]): Policy {
  const read = readNewPolicy(toYaml(rules));
  assert.ok(read.ok, JSON.stringify(read));
  return { ...read.policy, siteLabels: LABELS };
}

function query(host: string, port = 22): PolicyQuery {
  const [node = '', leaf = ''] = host.split('.');
  return { user: 'alice', groups: [], leaf, node, port, nowMs: 0 };
}

const HOSTS = ['web.berlin', 'db.berlin', 'web.tokyo', 'db.tokyo', 'web.lima', 'db.lima', 'web.oslo'];
const ALL = "allow: [everyone], leaves: ['*'], nodes: ['*']";

function allowed(policy: Policy): readonly string[] {
  return HOSTS.filter((host) => evaluatePolicy(policy, query(host)).allowed);
}

test('a rule selects the nodes that have all its labels, among the sites and nodes that it lists', () => {
  const select = (keys: string): readonly string[] => allowed(parse(`allow: [alice], ${keys}`));
  assert.deepEqual(select('labels: { Env: Prod }'), ['web.berlin', 'db.berlin', 'db.lima']);
  assert.deepEqual(select('labels: { env: prod, role: db }'), ['db.berlin', 'db.lima']);
  assert.deepEqual(select('labels: { env: [dev, test] }'), ['web.tokyo', 'db.tokyo']);
  assert.deepEqual(select("labels: { region: 'eu-*' }, nodes: ['w*']"), ['web.berlin']);
  assert.deepEqual(select("labels: { role: '*' }, leaves: [tokyo, oslo]"), ['db.tokyo']);
  assert.deepEqual(select("labels: { role: db }, nodes: ['db:5432', web]"), []);
  assert.deepEqual(select("labels: { constructor: '*' }"), []);
});

test('every kind of rule can select by label', () => {
  const decide = (rule: string, host: string) =>
    evaluatePolicy(parse(ALL, `${rule}, labels: { role: db }`), query(host));
  for (const [host, rule] of [
    ['db.tokyo', 'r1'],
    ['web.tokyo', undefined],
  ] as const) {
    assert.equal(decide('deny: [alice]', host).allowed, rule === undefined);
    assert.equal(decide('record: [alice]', host).recordedBy, rule);
    assert.equal(decide('seal: [alice]', host).sealedBy, rule);
    assert.equal(decide('allow: [alice], mfa: 5m', host).mfa?.rule, rule);
    assert.equal(
      mayPublish(parse('allow: [alice], labels: { role: db }, publish: [8080]'), query(host), 8080),
      rule !== undefined,
    );
  }
  const expiring = parse('allow: [alice], labels: { env: dev }, until: 2030-01-01T00:00:00Z');
  assert.equal(evaluatePolicy(expiring, query('web.tokyo')).untilMs, Date.UTC(2030, 0));
});

test('approved access ends when the node loses the label', () => {
  const policy = parse('allow: [alice], labels: { role: db }, requestable: { approvers: [bob], maxDuration: 1h }');
  assert.deepEqual(findRequestableRules(policy, query('web.tokyo')), []);
  const [rule = assert.fail('not requestable')] = findRequestableRules(policy, query('db.tokyo'));
  const approved = { ...policy, rules: [buildApprovedRule(rule, { ...query('db.tokyo'), id: 'a', untilMs: 9 })] };
  assert.deepEqual(allowed(approved), ['db.tokyo']);
  assert.deepEqual(allowed({ ...approved, siteLabels: new Map() }), []);
});

test("a rule's networks follow the labels of the site, and are not granted by default", () => {
  const policy = parse('allow: [alice], labels: { env: prod }, networks: [10.0.0.0/8]');
  const reaches = (host: string, from = policy): boolean => evaluatePolicy(from, query(host)).allowed;
  assert.deepEqual(
    ['10-0-0-5.berlin', '10-0-0-5.lima', 'web.berlin'].map((host) => reaches(host)),
    [true, false, false],
  );
  assert.equal(reaches('10-0-0-5.berlin', parse('allow: [alice], labels: { env: prod }')), false);
});

test('where labels are unknown, label rules allow nothing and their restrictions deny', () => {
  const unknown = (...rules: string[]): readonly string[] => allowed({ ...parse(...rules), siteLabels: undefined });
  assert.deepEqual(unknown('allow: [alice], labels: { env: prod }'), []);
  for (const rule of ['deny: [alice]', 'record: [alice]', 'seal: [alice]', 'allow: [alice], mfa: 5m'])
    assert.deepEqual(
      unknown(ALL, `${rule}, labels: { env: prod }, nodes: [db]`),
      HOSTS.filter((host) => host.startsWith('web')),
    );
});

test('a leaf policy has no labels and decides like a rule that lists the matching nodes', async () => {
  const rule = fc.tuple(
    fc.constantFrom('allow', 'deny', 'record', 'seal'),
    fc.constantFrom(['env', 'prod'], ['env', 'dev'], ['role', 'db']),
    fc.constantFrom('*', 'db', 'web:80'),
  );
  await fc.assert(
    fc.property(fc.array(rule, { minLength: 1, maxLength: 4 }), fc.constantFrom(...HOSTS), (rules, host) => {
      const { leaf, node } = query(host);
      const policy = parse(
        ...rules.map(
          ([effect, [key, value], nodes]) => `${effect}: [alice], labels: { ${key}: ${value} }, nodes: ['${nodes}']`,
        ),
      );
      const listed = parse(
        ...rules.map(([effect, [key, value], nodes]) => {
          const isMatch = getNodeLabels(LABELS.get(leaf), node)[key] === value;
          return `${effect}: [alice], leaves: [${isMatch ? leaf : 'other'}], nodes: ['${nodes}']`;
        }),
      );
      const slice = distribute(slicePolicyForLeaf(policy, leaf));
      assert.ok(slice.rules.every(({ labels }) => labels === undefined));
      const summarize = (each: Policy) => {
        const { allowed: isAllowed, rule: name, recordedBy, sealedBy } = evaluatePolicy(each, query(host));
        return [isAllowed, name, recordedBy, sealedBy];
      };
      assert.deepEqual(summarize(policy), summarize(listed));
      assert.deepEqual(summarize(slice), summarize(listed));
    }),
  );
});

test('a leaf policy stays readable when a label selects more nodes than a rule may list', () => {
  const nodes = Object.fromEntries(Array.from({ length: 600 }, (_, index) => [`n${index}`, 'role=db']));
  const policy = { ...parse('allow: [alice], labels: { role: db }'), siteLabels: siteLabels({ big: nodes }) };
  const slice = distribute(slicePolicyForLeaf(policy, 'big'));
  assert.deepEqual(
    ['n0', 'n300', 'n599', 'n600'].map((node) => evaluatePolicy(slice, query(`${node}.big`)).allowed),
    [true, true, true, false],
  );
});

test('the distributed form keeps labels', () => {
  const { rules } = parse("seal: [alice], labels: { z: [b, a], '10': 'x*', '9': y }");
  assert.deepEqual(distribute({ ...parse(ALL), rules }).rules, rules);
});

test('a decision names the labels that matched or are missing', () => {
  const policy = parse('allow: [alice], labels: { env: prod }');
  const reason = (host: string): string => evaluatePolicy(policy, query(host)).reason;
  assert.equal(reason('web.berlin'), 'rule r0 allows user:alice to reach web.berlin:22 (selected by env=prod)');
  assert.equal(
    reason('web.tokyo'),
    'rule r0 applies to user:alice only on nodes with env=prod, but web.tokyo has env=dev',
  );
  assert.match(reason('web.oslo'), /web.oslo has no trusted labels$/);
});

test('invalid labels in a rule are errors, and never select more than was written', () => {
  const cases = [
    ['{}', /at least one label/],
    ['[env=prod]', /must be a mapping/],
    ['env=prod', /must be a mapping/],
    ['{ env: }', /a label has no value/],
    ['{ env: [] }', /a list of 1 to 64/],
    ['{ env: { not: prod } }', /a list of 1 to 64/],
    ["{ env: '!prod' }", /invalid label value "!prod"/],
    ['{ env: a, ENV: b }', /the key env twice/],
    ['{ __proto__: x, env: prod }', /invalid label key "__proto__"/],
  ] as const;
  for (const [labels, message] of cases) {
    const read = readNewPolicy(toYaml([`allow: [alice], labels: ${labels}`]));
    assert.match(read.ok ? 'accepted' : read.problems.map(formatPolicyProblem).join('\n'), message);
  }
});

test('warnings name unused labels, and allow rules that a label rule denies completely', () => {
  const rules = [
    'deny: [everyone], labels: { env: prod }',
    'allow: [alice], labels: { env: prod, role: db }',
    ALL,
    'deny: [alice], labels: { env: prd }',
  ];
  const read = readNewPolicy(toYaml(rules), {
    users: new Set(['alice']),
    groups: new Set(),
    leaves: new Set(),
    labels: LABELS,
  });
  assert.deepEqual(read.ok && read.warnings, [
    'rule r3: no site or node has env=prd yet; check the spelling, or see: xylem machines ls --all-labels',
    'rule r1 can never match: rule r0 denies everything that it allows',
  ]);
});

test('the access diff describes changes by label, so it covers sites that join later', () => {
  const diff = (before: readonly string[], after: readonly string[]): readonly string[] =>
    diffPolicyAccess([parse(...before), parse(...after)], new Map(), 0).changes.map(
      ({ kind, access }) => `${kind} ${access}`,
    );
  const rule = (labels: string): string => `allow: [everyone], labels: { ${labels} }`;
  assert.deepEqual(diff([rule('env: dev')], [rule('env: [dev, test]')]), [
    'gains *.* with env=test all ports as {user}',
  ]);
  assert.deepEqual(diff([rule('env: prod')], [rule('env: prod, role: db')]), [
    'loses *.* with env=prod (except *.* with env=prod,role=db) all ports as {user}',
  ]);
  const web = "allow: [everyone], leaves: [berlin], nodes: ['web:80']";
  assert.deepEqual(diff([web], [web, 'deny: [everyone], labels: { os: 1.2 }']), [
    'loses web.berlin with os=1.2 port 80',
  ]);
  assert.deepEqual(diff([web], [`${web}, labels: { env: prod }`]), [
    'loses web.berlin (except web.berlin with env=prod) port 80',
  ]);
  assert.deepEqual(diff([ALL], [ALL, rule('env: prod')]), []);
});

test('A71: without labels, a restriction becomes a deny rule that expires with it', () => {
  const labels = [{ key: 'env', values: ['prod'] }];
  const { rules } = buildPolicy([{ labels, mfaMs: 1, untilMs: 5 }, { labels, mfaMs: 1, ...ON_REQUEST }, { labels }]);
  const denials = buildPolicy([{ effect: 'deny', untilMs: 5 }]).rules;
  assert.deepEqual(new LabelRuleResolver(rules).resolve({}, 'berlin'), denials);
});

test('rules select by the labels of cloud providers, and by DNS names with underscores', () => {
  const parsed = parse(
    "allow: [alice, bob, carol], sites: ['*'], networks: ['*.corp']",
    "deny: [bob], sites: ['*'], networks: [SHOP_db_1.corp.]",
    "deny: [carol], labels: { k8s.io/edge: '' }",
    "allow: [dave], labels: { Owner: '*@example.com' }, networks: ['*.corp']",
  );
  const site = { leaf: 'berlin', labels: { 'k8s.io/edge': '', owner: 'a@example.com' }, nodes: new Map() };
  const policy = { ...distribute(parsed), siteLabels: new Map([['berlin', site]]) };
  const listAllowed = (node: string): readonly string[] =>
    ['alice', 'bob', 'carol', 'dave'].filter(
      (user) => evaluatePolicy(policy, { user, groups: [], leaf: 'berlin', node, port: 80 }).allowed,
    );
  assert.deepEqual(listAllowed('shop_db_1.corp'), ['alice', 'dave']);
  assert.deepEqual(listAllowed('wiki.corp'), ['alice', 'bob', 'dave']);
});
