import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatPolicyProblem, readPolicy } from '../file/read-policy.ts';
import { evaluatePolicy, mayPublish } from './decide.ts';
import { findMfaDenial, requiresMfaToLogIn } from './mfa.ts';
import type { Policy } from './types.ts';

function parse(yaml: string): Policy {
  const outcome = readPolicy(yaml);
  if (!outcome.ok) throw new Error(outcome.problems.map(formatPolicyProblem).join('; '));
  return outcome.policy;
}

const POLICY = parse(`requireMfa: [group:ops]
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], publish: [20000] }
  - { name: db, allow: [alice], leaves: [berlin], nodes: [db], mfa: 1h }
  - { name: postgres, allow: [alice], leaves: [berlin], nodes: ['db:5432'], mfa: 10m, until: '2100-01-01T00:00:00Z' }
`);
const dial = (node: string, port: number) => ({ user: 'alice', groups: [], leaf: 'berlin', node, port });

test('the strictest matching rule applies, even if another rule allows the dial without a factor', () => {
  assert.deepEqual(evaluatePolicy(POLICY, dial('db', 5432)).mfa, { rule: 'postgres', maxAgeMs: 600_000 });
  assert.match(
    evaluatePolicy(POLICY, dial('db', 22)).reason,
    /rule db requires second-factor verification within the last 1h$/,
  );
  assert.equal(evaluatePolicy(POLICY, dial('web', 22)).mfa, undefined);
});

test('a factor is accepted up to its maximum age', () => {
  const { mfa } = evaluatePolicy(POLICY, dial('db', 5432));
  assert.equal(findMfaDenial(mfa, dial('db', 5432), 1_000_000, 1_600_000), undefined);
  assert.equal(findMfaDenial(undefined, dial('db', 5432), 0, 1_600_000), undefined);
  const detail = findMfaDenial(mfa, dial('db', 5432), 1_000_000, 1_600_001) ?? '';
  assert.match(detail, /^second factor required/);
});

test('a target that needs a factor cannot be published', () => {
  assert.deepEqual(
    [mayPublish(POLICY, dial('web', 80), 20_000), mayPublish(POLICY, dial('db', 80), 20_000)],
    [true, false],
  );
});

test('requireMfa covers its subjects only', () => {
  assert.deepEqual([requiresMfaToLogIn(POLICY, 'bob', ['ops']), requiresMfaToLogIn(POLICY, 'bob', [])], [true, false]);
});

test('mfa must be a duration in an allow rule', () => {
  const rule = (keys: string) => () => parse(`rules: [{ name: a, leaves: [b], nodes: [c], ${keys} }]`);
  for (const value of ['true', '0s', '31d']) assert.throws(rule(`allow: [alice], mfa: ${value}`), /from 1s to 30d/);
  assert.throws(rule('deny: [alice], mfa: 5m'), /has mfa, which is valid only in an allow rule/);
});

test('a rule with mfa has at most the 255 sites that release 0.8 accepts', () => {
  const yaml = (count: number): string => {
    const leaves = Array.from({ length: count }, (_, index) => `site-${index}`);
    return `rules: [{ name: db, allow: [alice], leaves: [${leaves.join(', ')}], nodes: [db], mfa: 1h }]`;
  };
  assert.equal(parse(yaml(255)).rules[0]?.leaves.length, 255);
  assert.throws(() => parse(yaml(256)), /has more than 255 sites/);
});
