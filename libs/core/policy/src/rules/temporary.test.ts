import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatPolicyProblem, readPolicy } from '../file/read-policy.ts';
import { evaluatePolicy, evaluatePolicyForAnyPort } from './decide.ts';
import { formatDenial } from './explain.ts';
import { buildApprovedRule, findRequestableRules, findUnapprovableRules } from './requests.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy } from './types.ts';

const UNTIL = Date.parse('2130-01-31T17:00:00Z');
const QUERY = { user: 'alice', groups: [], leaf: 'berlin', node: 'db', port: 5432, nowMs: UNTIL - 1 };
const WHERE = `leaves: [berlin], nodes: ['db*:22,5432']`;
const EXPIRING = `{ name: contract, allow: [alice], ${WHERE}, until: '2130-01-31 18:00+01:00' }`;
const REQUESTABLE = `{ name: on-call, allow: [alice], ${WHERE}, requestable: { approvers: [bob], maxDuration: 90m } }`;

function parse(...rules: string[]): Policy {
  const result = readPolicy(`rules: [${rules.join(', ')}]`);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

test('a rule with until allows up to that time, and a permanent rule outlasts it', () => {
  assert.equal(evaluatePolicy(parse(EXPIRING), QUERY).untilMs, UNTIL);
  const late = evaluatePolicy(parse(EXPIRING), { ...QUERY, nowMs: UNTIL });
  assert.equal(late.allowed, false);
  assert.match(late.reason, /^rule contract has expired: .* until 2130-01-31T17:00:00Z$/);
  const both = evaluatePolicy(parse(EXPIRING, `{ name: staff, allow: [alice], ${WHERE} }`), QUERY);
  assert.deepEqual([both.rule, both.untilMs], ['staff', undefined]);
});

test('a requestable rule allows nothing, and the denial names the command to run', () => {
  const policy = parse(REQUESTABLE);
  const decision = evaluatePolicy(policy, QUERY);
  assert.equal(decision.allowed, false);
  assert.match(decision.reason, /request db.berlin:5432 for up to 1h30m, with approval from user:bob$/);
  assert.match(formatDenial(decision, QUERY), /run: xylem access request db.berlin:5432 --for 1h --reason/);
  assert.equal(evaluatePolicyForAnyPort(policy, QUERY).requestable?.name, 'on-call');
  assert.equal(evaluatePolicy(policy, { ...QUERY, user: 'eve' }).requestable, undefined);
  assert.deepEqual(slicePolicyForLeaf(policy, 'berlin').rules, []);
});

test('an approved request covers one user and target, and deny and record rules still win', () => {
  const [rule] = findRequestableRules(parse(REQUESTABLE), QUERY);
  assert.ok(rule);
  const approved = buildApprovedRule(rule, { ...QUERY, id: 'a1', untilMs: UNTIL });
  const withApproval = (...rules: string[]): Policy => ({ ...parse(), rules: [...parse(...rules).rules, approved] });
  assert.equal(evaluatePolicy(withApproval(), QUERY).untilMs, UNTIL);
  for (const other of [{ port: 22 }, { node: 'db2' }, { user: 'bob' }, { nowMs: UNTIL }])
    assert.equal(evaluatePolicy(withApproval(), { ...QUERY, ...other }).allowed, false);
  assert.equal(evaluatePolicy(withApproval(`{ name: x, deny: [everyone], ${WHERE} }`), QUERY).allowed, false);
  assert.equal(evaluatePolicy(withApproval(`{ name: x, record: [everyone], ${WHERE} }`), QUERY).recordedBy, 'x');
});

test('invalid values of until and requestable are reported with a remedy', () => {
  for (const [keys, expected] of [
    ['allow: [a], until: 2130-01', /a date, a time and a time zone/],
    [`allow: [a], until: '2130-01-31T18:00:00'`, /time zone/],
    [`allow: [a], until: '2130-02-30T18:00:00Z'`, /invalid time/],
    ['allow: [a], requestable: true', /must be a mapping, such as \{ approvers/],
    ['allow: [a], requestable: { approvers: [b] }', /"maxDuration" is missing/],
    ['allow: [a], requestable: { approvers: [], maxDuration: 1h }', /is empty/],
    ['allow: [a], requestable: { approvers: [b], maxDuration: 0 }', /invalid duration "0"/],
    ['allow: [a], requestable: { approvers: [b], maxDuration: 1h, x: y }', /valid keys are approvers, maxDuration/],
    ['deny: [a], requestable: { approvers: [b], maxDuration: 1h }', /valid only in an allow rule/],
  ] as const) {
    const result = readPolicy(`rules: [{ name: r, ${WHERE}, ${keys} }]`);
    assert.match(result.ok ? 'valid' : result.problems.map(formatPolicyProblem).join('\n'), expected);
  }
});

test('finds the users whose requests nobody else can approve', () => {
  const terms = 'requestable: { approvers: [group:leads, alice], maxDuration: 1h }';
  const policy = parse(`{ name: root, allow: [group:dev], ${WHERE}, ${terms}, until: 2130-01-01 }`);
  const alice = { name: 'alice', groups: ['dev', 'leads'] };
  const bob = { name: 'bob', groups: ['dev'] };
  const carol = { name: 'carol', groups: ['leads'] };
  const onlyAlice = [{ rule: 'root', users: ['alice'] }];
  assert.deepEqual(findUnapprovableRules(policy, [alice, bob]), onlyAlice);
  assert.deepEqual(findUnapprovableRules(policy, [alice, bob, { ...carol, disabled: true }]), onlyAlice);
  assert.deepEqual(findUnapprovableRules(policy, [bob]), [{ rule: 'root', users: ['bob'] }]);
  assert.deepEqual(findUnapprovableRules(policy, [alice, bob, carol]), []);
  assert.deepEqual(findUnapprovableRules(policy, [bob, carol]), []);
  assert.deepEqual(findUnapprovableRules({ ...policy, groups: new Map([['leads', ['bob']]]) }, [alice, bob]), []);
  assert.deepEqual(findUnapprovableRules(policy, [alice], UNTIL), []);
});
