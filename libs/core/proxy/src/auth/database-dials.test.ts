import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from './authorizer.ts';

const POLICY = `rules:
  - { name: nodes, allow: [bob, carol], sites: ['*'], nodes: ['*'] }
  - { name: read, allow: [alice, carol], sites: ['*'], nodes: ['*'], databaseRoles: [reader] }
  - { name: ask, allow: [dave], sites: ['*'], nodes: ['*'], databaseRoles: [reader], requestable: { approvers: [bob], maxDuration: 1h } }
  - { name: log, record: [carol], sites: ['*'], nodes: ['orders:5432'] }
`;
const TARGET = { leaf: 'berlin', node: 'orders', port: 5_432 };

function createAuthorizer(isDatabase: boolean | undefined): DialAuthorizer {
  const read = readPolicy(POLICY);
  assert.ok(read.ok);
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const rules = encodeDistributedPolicy(read.policy);
  authorizer.update({ revision: 1n, policyVersion: 1n, rules, groups: [], published: [] });
  authorizer.findIsDatabase = () => isDatabase;
  return authorizer;
}

test('a root proxy decides by the kind of node, and forwards what either kind allows if it does not know', () => {
  const decide = (isDatabase: boolean | undefined, seal?: object): string => {
    const authorizer = createAuthorizer(isDatabase);
    return ['alice', 'bob', 'carol', 'dave']
      .map((user) => authorizer.refusal({ ...TARGET, user, seal })?.reason ?? 'allowed')
      .join(' ');
  };
  assert.equal(decide(true, {}), 'allowed policy allowed approval-required');
  assert.equal(decide(true), 'seal-required policy seal-required approval-required');
  assert.equal(decide(false, {}), 'policy allowed recording-required policy');
  assert.equal(decide(undefined, {}), 'allowed allowed allowed approval-required');
});

test('a rule for databases reveals no other node, web app or terminal', () => {
  for (const known of [true, false, undefined]) {
    const authorizer = createAuthorizer(known);
    const visible = [true, false, undefined].map((isDatabase) =>
      authorizer.mayDial({ ...TARGET, user: 'alice', isDatabase }),
    );
    assert.deepEqual(visible, [true, false, false]);
  }
});
