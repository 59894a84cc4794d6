import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canonicalPolicy } from '../file/canonical.ts';
import { readCanonicalPolicy, readPolicy } from '../file/read-policy.ts';
import { evaluatePolicy, findSealRule, mayPublish } from './decide.ts';
import { formatDenial, permitsConnection } from './explain.ts';
import { readDenialReason, toDenial } from './denial.ts';
import type { Policy } from './types.ts';

const TEXT = `
rules:
  - { name: all, allow: [alice, bob], leaves: [berlin], nodes: ['*'], publish: [8080] }
  - { name: private, seal: [alice, carol], leaves: [berlin], nodes: ['db:5432'] }
`;
const DB = { user: 'alice', groups: [], leaf: 'berlin', node: 'db', port: 5_432 };

function parse(text: string): Policy {
  const result = readPolicy(text);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

test('a seal rule admits only sealed connections, and grants nothing', () => {
  const policy = parse(TEXT);
  const decision = evaluatePolicy(policy, DB);
  assert.deepEqual([permitsConnection(decision, false, true), permitsConnection(decision, true)], [true, false]);
  assert.equal(toDenial(decision, DB).reason, 'seal-required');
  assert.equal(readDenialReason({ detail: formatDenial(decision, DB) }), 'seal-required');
  assert.equal(readDenialReason({ denialReason: 'policy', detail: formatDenial(decision, DB) }), 'policy');
  assert.match(formatDenial(decision, DB), /; connect again with xylem forward, proxy, connect or ssh/);
  assert.match(decision.reason, /rule private requires a sealed lane/);
  assert.equal(mayPublish(policy, DB, 8_080), false);
  assert.equal(permitsConnection(evaluatePolicy(policy, { ...DB, user: 'carol' }), false, true), false);
  for (const other of [{ user: 'bob' }, { port: 80 }])
    assert.equal(permitsConnection(evaluatePolicy(policy, { ...DB, ...other }), false), true);
});

test('a dial without a port needs sealing if any port of the node does', () => {
  const found = [0, 5_432, 80].map((port) => findSealRule(parse(TEXT), { ...DB, port })?.name);
  assert.deepEqual(found, ['private', 'private', undefined]);
});

test('older components read a seal rule as a deny rule, and current ones restore it', () => {
  const text = canonicalPolicy(parse(TEXT));
  assert.doesNotMatch(text, /"seal"/);
  assert.equal(evaluatePolicy(parse(text), DB).allowed, false);
  assert.equal(evaluatePolicy(parse(text), { ...DB, user: 'bob' }).allowed, true);
  assert.deepEqual(readCanonicalPolicy(text)?.rules.at(-1), parse(TEXT).rules.at(-1));
});

test('a deny rule that names the marker stays a deny rule', () => {
  const policy = parse("rules: [{ name: no, deny: [alice], leaves: [berlin, 'xylem-sealed-only-*'], nodes: [db] }]");
  assert.equal(readCanonicalPolicy(canonicalPolicy(policy))?.rules[0]?.effect, 'deny');
});

test('A123: a client is told to insist on sealing wherever a rule may cover its target under another name', () => {
  const byAddress = parse(`rules: [{ name: private, seal: [alice], leaves: [berlin], networks: [10.9.0.0/24] }]`);
  assert.equal(findSealRule(byAddress, DB)?.name, 'private');
  assert.equal(findSealRule(byAddress, { ...DB, user: 'bob' }), undefined);
  assert.equal(findSealRule(parse(TEXT), { ...DB, node: '10-9-0-5' })?.name, 'private');
  assert.equal(findSealRule(parse(TEXT), { ...DB, node: 'web' }), undefined);
});
