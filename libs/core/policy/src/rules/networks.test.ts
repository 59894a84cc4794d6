import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatPortRange, udpPort } from '@xylem/base';
import { findChangedRegions, DiffBudget, formatRegion } from '../diff/regions.ts';
import { formatTargetPattern } from '../file/grammar.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { evaluatePolicy } from './decide.ts';
import { evaluatePolicyWithAliases, inferHostKind, listAllowedNetworks } from './network-access.ts';
import { buildApprovedRule, isRequestableRule } from './requests.ts';
import type { Policy, PolicyQuery } from './types.ts';

const USER = { user: 'alice', groups: [], leaf: 'berlin', nowMs: 0 };

function read(...rules: readonly object[]) {
  const named = rules.map((rule, index) => ({ name: `r${index + 1}`, leaves: ['berlin'], ...rule }));
  return readNewPolicy(JSON.stringify({ rules: named }));
}

function policyOf(...rules: readonly object[]): Policy {
  const result = read(...rules);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

const query = (node: string, port = 22): PolicyQuery => ({ ...USER, node, port });
const allows = (policy: Policy, node: string, port = 22): boolean => evaluatePolicy(policy, query(node, port)).allowed;

test('rules match subnets, suffixes, names and ports', () => {
  const networks = ['10.1.0.0/16:22,8000-8100,53/udp', 'fd00::/64:22', '[fd01::5]:80', '*.monitoring', 'git.corp:22'];
  const policy = policyOf({ allow: ['alice'], networks }, { deny: ['alice'], networks: ['10.1.9.0/24'] });
  for (const host of ['10-1-0-5', '0--ffff-a01-5', 'fd00--5', 'grafana.monitoring', 'git.corp'])
    assert.ok(allows(policy, host), host);
  for (const host of ['10-2-0-5', '10-1-9-1', '0--ffff-a01-901', 'fd01--5', 'monitoring', 'x.git.corp', 'web'])
    assert.ok(!allows(policy, host), host);
  assert.ok(allows(policy, 'fd01--5', 80) && allows(policy, '10-1-0-5', udpPort(53)));
  assert.ok(!allows(policy, '10-1-0-5', 53));
});

test('a node pattern grants no network host, but a restriction on every node covers them', () => {
  const everyNode = policyOf({ allow: ['alice'], nodes: ['*', '10-*', 'grafana*'] });
  assert.ok(!allows(everyNode, '10-1-0-5') && !allows(everyNode, 'grafana.monitoring'));
  const denied = policyOf({ allow: ['alice'], networks: ['10.0.0.0/8', '*.corp'] }, { deny: ['alice'], nodes: ['*'] });
  assert.ok(!allows(denied, '10-1-0-5') && !allows(denied, 'git.corp'));
});

test('a node whose name looks like an address is still granted by node rules only', () => {
  const nodes = policyOf({ allow: ['alice'], nodes: ['*'] });
  assert.ok(evaluatePolicy(nodes, inferHostKind(nodes, query('10-1-0-5'))).allowed);
  const subnet = policyOf({ allow: ['alice'], networks: ['10.0.0.0/8'] });
  assert.ok(!evaluatePolicy(subnet, { ...query('10-1-0-5'), isListedNode: true }).allowed);
});

test('the restrictions of an alias apply, and its grants do not', () => {
  const allow = { allow: ['alice'], networks: ['10.0.0.0/8'] };
  const alias = { node: 'db', port: 5432, isListedNode: true };
  const decide = (rule: object, host = '10-1-0-5') =>
    evaluatePolicyWithAliases(policyOf(allow, { nodes: ['db:5432'], ...rule }), query(host, 6432), [alias]);
  assert.equal(decide({ deny: ['alice'] }).allowed, false);
  assert.equal(decide({ deny: ['bob'] }).allowed, true);
  assert.equal(decide({ record: ['alice'] }).recordedBy, 'r2');
  assert.equal(decide({ seal: ['alice'] }).sealedBy, 'r2');
  assert.deepEqual(decide({ allow: ['alice'], mfa: '10m' }).mfa, { rule: 'r2', maxAgeMs: 600_000 });
  assert.equal(decide({ allow: ['alice'] }, '11-0-0-1').allowed, false);
});

test('a rule has at most the nodes and networks that release 0.8 accepts', () => {
  const isValid = (nodeCount: number, networks: readonly string[]): boolean => {
    const nodes = Array.from({ length: nodeCount }, (_, index) => `n${index}`);
    return readNewPolicy(JSON.stringify({ rules: [{ name: 'r', deny: ['bob'], sites: ['a'], nodes, networks }] })).ok;
  };
  const three = ['10.1.0.0/16:22', '10.2.0.0/16:22', '10.3.0.0/16:22'];
  assert.deepEqual([isValid(254, ['10.0.0.0/8']), isValid(255, ['10.0.0.0/8'])], [true, false]);
  assert.deepEqual([isValid(253, three), isValid(254, three)], [true, false]);
});

test('invalid networks are rejected with a remedy', () => {
  const problems = {
    '10.1.0.5/16': /host bits set/,
    'fd00::5:22': /ambiguous IPv6 address/,
    '10.0.0.0/8:0': /invalid port/,
    '80': /write a subnet/,
    '*': /write a subnet/,
  };
  for (const [text, problem] of Object.entries(problems))
    assert.match(JSON.stringify(read({ deny: ['alice'], networks: [text] })), problem);
  assert.match(JSON.stringify(read({ deny: ['alice'] })), /is missing; add it, or add/);
});

test('a user sees only the allowed part of an offered network', () => {
  const policy = policyOf(
    { allow: ['alice'], nodes: ['*'], networks: ['10.1.2.0/24:20-30', '0.0.0.0/0:80', '*.other'] },
    { deny: ['alice'], networks: ['10.0.0.0/8:25'] },
  );
  const offered = ['10.1.0.0/16', '*.corp'].map((pattern) => ({ pattern, ports: [{ from: 22, to: 100 }] }));
  const visible = listAllowedNetworks(policy, USER, offered);
  assert.deepEqual(
    visible.map(({ pattern, ports }) => `${pattern} ${ports.map(formatPortRange).join()}`),
    ['10.1.0.0/16 80', '10.1.2.0/24 22-24,26-30'],
  );
});

test('an approved request for an address grants that address only', () => {
  const requestable = { approvers: ['bob'], maxDuration: '1h' };
  const [rule] = policyOf({ allow: ['alice'], networks: ['10.1.0.0/16:22'], requestable }).rules;
  assert.ok(rule !== undefined && isRequestableRule(rule));
  const approved = buildApprovedRule(rule, { ...query('10-1-0-5', 0), id: '1', untilMs: 1 });
  assert.deepEqual(approved.targets.map(formatTargetPattern), ['10.1.0.5/32:22']);
});

test('a policy comparison covers the overlap of a changed subnet', () => {
  const { rules } = policyOf({ allow: ['a'], networks: ['10.0.0.0/8'] }, { deny: ['a'], networks: ['10.1.0.0/16'] });
  const regions = findChangedRegions(rules.slice(0, 1), rules, new DiffBudget(1_000));
  assert.deepEqual(regions.map(formatRegion), ['network 10.0.0.0/8 at berlin', 'network 10.1.0.0/16 at berlin']);
});
