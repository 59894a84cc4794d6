import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { policies, questions } from '../testing/arbitraries.ts';
import { buildPolicy } from '../testing/rules.ts';
import { evaluatePolicy } from './decide.ts';
import { classifyUsers, findLeafRules, mergeGroupMembers, slicePolicyForLeaf } from './rule-index.ts';

const groups = new Map([
  ['ops', ['bob']],
  ['hr', ['eve']],
]);

test("a site's rules keep the order of the policy", () => {
  const policy = buildPolicy([{ leaves: ['*'] }, {}, { leaves: ['oslo'] }, { leaves: ['b*'] }, {}]);
  assert.deepEqual(
    findLeafRules(policy, 'berlin').map(({ name }) => name),
    ['r0', 'r1', 'r3', 'r4'],
  );
});

test("a site's policy reveals only its own groups and apps, and keeps the recipients of recordings", () => {
  const apps = [{ leaf: 'berlin' }, { leaf: 'oslo' }];
  const rule = { subjects: [{ kind: 'group', group: 'ops' }], apps };
  const slice = slicePolicyForLeaf(buildPolicy([rule], { groups, recordingRecipients: ['age1'] }), 'berlin');
  assert.deepEqual([[...slice.groups.keys()], slice.rules[0].apps], [['ops'], [{ leaf: 'berlin' }]]);
  assert.deepEqual(slice.recordingRecipients, ['age1']);
});

test("the groups of user records are merged into the policy's, in sorted order", () => {
  const merged = mergeGroupMembers(buildPolicy([], { groups }), new Map([['alice', ['ops', 'dba']]]));
  assert.equal([...merged.groups].join(' '), 'dba,alice hr,eve ops,alice,bob');
});

test('users of one class get the same decision, and only what the site names divides them', async () => {
  await fc.assert(
    fc.property(policies, questions, questions, (policy, one, { user, groups: own }) => {
      fc.pre(user !== one.user);
      const both = [one, { ...one, user, groups: own }];
      const keys = classifyUsers(policy, new Map(both.map((each) => [each.user, each.groups])), one.leaf);
      fc.pre(keys.get(user) === keys.get(one.user));
      const [first, second] = both.map((each) => ({ ...evaluatePolicy(policy, each), reason: '' }));
      assert.deepEqual(first, second);
    }),
    { numRuns: 1_000 },
  );
  const policy = buildPolicy([{ subjects: [{ kind: 'group', group: 'ops' }] }], { groups });
  const keys = classifyUsers(policy, new Map([['alice', ['ops', 'dba']]]), 'berlin');
  assert.deepEqual([[...keys.keys()], keys.get('alice')], [['alice', 'bob'], keys.get('bob')]);
});
