import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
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
  assert.equal(readDenialReason({ denialReason: 'seal-required' }), 'seal-required');
  assert.equal(readDenialReason({}), 'other');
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

test('A123: a client is told to insist on sealing wherever a rule may cover its target under another name', () => {
  const byAddress = parse(`rules: [{ name: private, seal: [alice], leaves: [berlin], networks: [10.9.0.0/24] }]`);
  assert.equal(findSealRule(byAddress, DB)?.name, 'private');
  assert.equal(findSealRule(byAddress, { ...DB, user: 'bob' }), undefined);
  assert.equal(findSealRule(parse(TEXT), { ...DB, node: '10-9-0-5' })?.name, 'private');
  assert.equal(findSealRule(parse(TEXT), { ...DB, node: 'web' }), undefined);
});
