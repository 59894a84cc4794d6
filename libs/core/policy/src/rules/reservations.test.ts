import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { outlinePolicyText } from '../outline.ts';
import { listAccess } from '../report/list-access.ts';
import { listRuleApps } from './apps.ts';
import { evaluatePolicy } from './decide.ts';
import { HostIndex } from './hosts.ts';

const TEAM = { name: 'team', allow: ['everyone'], sites: ['*'], nodes: ['*'] };
const APPS = { 'a.test': 'web.home:80', 'b.test': 'web.home:80', 'c.test': 'web.oslo:81' };
const [DENY, MFA] = [{ deny: ['bob'] }, { allow: ['bob'], mfa: '5m' }].map((keys) => ({ ...keys, apps: ['a.test'] }));
const UNTIL = '2030-01-01T00:00:00Z';
const [NOW_MS, UNTIL_MS] = [Date.UTC(2029, 0), Date.parse(UNTIL)];

const write = (rules, apps = APPS) =>
  JSON.stringify({ apps, rules: [TEAM, ...rules.map((rule, index) => ({ name: `r${index}`, ...rule }))] });
const read = (...args) => readNewPolicy(write(...args)).policy ?? assert.fail('invalid policy');
const decide = (policy, query) =>
  evaluatePolicy(policy, { user: 'bob', groups: [], leaf: 'home', node: 'web', port: 80, nowMs: NOW_MS, ...query });

test('an app rule closes the ports of its apps for as long as it restricts them', () => {
  const both = { ...DENY, apps: ['a.test', 'b.test', 'c.test', 'gone.test'] };
  const requestable = { approvers: ['alice'], maxDuration: '1h' };
  for (const [what, rule, query, expected] of [
    ['deny', DENY, {}, 'port.r0'],
    ['mfa', MFA, {}, 'port.r0'],
    ['a group', { ...DENY, deny: ['group:guests'] }, { groups: ['guests'] }, 'port.r0'],
    ['another user', DENY, { user: 'alice' }, 'team'],
    ['a plain allow rule', { allow: ['bob'], apps: ['a.test'] }, {}, 'team'],
    ['a requestable rule', { ...MFA, requestable }, {}, 'team'],
    ['before its end', { ...MFA, until: UNTIL }, {}, 'port.r0'],
    ['at its end', { ...MFA, until: UNTIL }, { nowMs: UNTIL_MS }, 'team'],
    ['a second upstream', both, { leaf: 'oslo', port: 81 }, 'port.r0-2'],
    ['that port at the first site', both, { port: 81 }, 'team'],
    ['another app there', DENY, { app: 'b.test' }, 'team'],
  ])
    assert.equal(decide(read([rule]), query).rule, expected, what);
});

test('a second app that sends the same Host is no way around the rule', () => {
  const as = (hostHeader, upstream = 'web.home:80') => ({ upstream, hostHeader });
  const own = { ...MFA, apps: ['b.test'] };
  for (const [what, rules, apps, isAllowed] of [
    ['deny', [DENY], { 'b.test': as('A.test:443') }, false],
    ['mfa', [MFA], { 'b.test': as('a.test') }, false],
    ['through another node', [DENY], { 'b.test': as('a.test', 'twin.home:80') }, false],
    ['both under a third name', [DENY], { 'a.test': as('nas'), 'b.test': as('nas') }, false],
    ['the first under the name of the second', [DENY], { 'a.test': as('b.test') }, false],
    ['a third name on another upstream', [DENY], { 'a.test': as('nas'), 'b.test': as('nas', 'web.home:81') }, true],
    ['at another site', [DENY], { 'b.test': as('a.test', 'web.oslo:80') }, true],
    ['another Host', [DENY], { 'b.test': as('nas') }, true],
    ['one mfa rule for both', [{ ...MFA, apps: ['a.test', 'b.test'] }], { 'b.test': as('a.test') }, true],
    ['an mfa rule of its own', [MFA, own], { 'b.test': as('a.test') }, true],
    ['which ends sooner', [MFA, { ...own, until: UNTIL }], { 'b.test': as('a.test') }, false],
    ['which is for someone else', [MFA, { ...own, allow: ['eve'] }], { 'b.test': as('a.test') }, false],
    ['which does not lift a deny rule', [DENY, own], { 'b.test': as('a.test') }, false],
  ]) {
    const policy = read(rules, { ...APPS, ...(apps as object) });
    const query = { ...policy.apps.get('b.test'), app: 'b.test' };
    for (const held of [policy, decodeDistributedPolicy(encodeDistributedPolicy(policy))]) {
      assert.equal(decide(held, query).allowed, isAllowed, what);
      assert.equal(decide(held, { ...query, user: 'alice' }).allowed, true, what);
    }
  }
});

test('a distributed policy names every app of a closed port, in a size that is linear', () => {
  const hosts = Array.from({ length: 100 }, (_, index) => `app${index}.test`);
  const rules = hosts.slice(0, 50).map((host) => ({ ...DENY, apps: [host] }));
  const sent = encodeDistributedPolicy(read(rules, Object.fromEntries(hosts.map((host) => [host, 'web.home:80']))));
  const named = decodeDistributedPolicy(sent).rules.flatMap(listRuleApps);
  assert.deepEqual(new Set(named.slice().map(({ host }) => host)), new Set(hosts));
  assert.ok(named.length < 200, String(named.length));
});

test('an outline shows only the rules of the text', () => {
  const apps = { ...APPS, 'b.test': { upstream: 'web.home:80', hostHeader: 'a.test' } };
  assert.deepEqual(
    outlinePolicyText(write([DENY], apps)).uses.map(({ rule }) => rule.name),
    ['team', 'r0'],
  );
});

test("a report shows the port's other names as closed, and the other apps in their place, until the rule ends", () => {
  const period = { fromMs: NOW_MS, untilMs: UNTIL_MS + 1 };
  const host = { dnsName: '', addresses: ['10-0-0-5'], isLocal: false, ports: [80], hostPorts: [3_000] };
  const nodes = ['web', 'twin'];
  const hosts = nodes.map((node) => ({ ...host, node }));
  const site = {
    ...{ period, leaf: 'home', hasAllNodes: true, nodes: nodes.map((name) => ({ name, isCluster: false })) },
    hosts: new HostIndex([{ hosts, machineAddresses: [], enforcesAppRules: true }]),
  };
  const users = ['alice', 'bob'].map((name) => ({ name, period, kind: 'person', groups: [], logins: [] }));
  const lan = { allow: ['everyone'], sites: ['home'], networks: ['10.0.0.0/24:3000'] };
  const state = { period, policy: read([{ ...DENY, until: UNTIL }, lan]), approved: [], users, sites: [site] };
  const list = (filter) => {
    const steps = listAccess(state, { leaf: 'home', ...filter });
    let step = steps.next();
    while (step.done !== true) step = steps.next();
    return step.value
      .map(({ users: named, targets, app, period: { fromMs, untilMs } }) => {
        const when = fromMs === UNTIL_MS ? 'afterwards' : untilMs === UNTIL_MS ? 'meanwhile' : 'always';
        return `${named
          .slice()
          .map(({ name }) => name)
          .join()} ${app ?? targets.map((each) => each.host).join()} ${when}`;
      })
      .sort();
  };
  assert.deepEqual(
    list({ node: '10-0-0-5', port: 3_000 }).filter((row) => row.includes('10-0')),
    ['alice 10-0-0-5 always', 'bob 10-0-0-5 afterwards'],
  );
  assert.deepEqual(list({ port: 80 }), ['alice twin,web always', 'bob b.test meanwhile', 'bob twin,web afterwards']);
});
