import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { eventually } from '@xylem/testkit/eventually';
import * as fc from 'fast-check';
import { encodeDistributedPolicy, mergeGroupMembers, slicePolicyForLeaf } from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import { findAffectedLeaves, LeafPolicyTracker } from './leaf-policy-changes.ts';
import type { LeafPolicyInputs } from './leaf-policy-changes.ts';
import { StatementCache } from './statement-cache.ts';

const LEAVES = ['berlin', 'bern', 'tokyo'];

function rule(name: string, leaves: readonly string[], changes: Partial<Rule> = {}): Rule {
  const subjects = [{ kind: 'group', group: 'dba' }] as const;
  return { name, effect: 'allow', subjects, leaves, targets: [{ node: 'db', ports: [5432] }], ...changes };
}

function inputs(rules: readonly Rule[], changes: Partial<LeafPolicyInputs> = {}): LeafPolicyInputs {
  const policy = { groups: new Map(), admins: [], rules, cutOpenConnections: true };
  return { version: 1, policy, groups: new Map(), ...changes };
}

function slice({ policy, groups }: LeafPolicyInputs, leaf: string): Policy {
  return slicePolicyForLeaf(mergeGroupMembers(policy, groups), leaf);
}

test('exactly the leaf clusters whose part of the policy differs are affected', async () => {
  const variant = fc.constantFrom<Partial<Rule>>(
    {},
    { effect: 'deny' },
    { untilMs: 5 },
    { mfaMs: 60_000 },
    { subjects: [{ kind: 'group', group: 'ops' }] },
    { requestable: { approvers: [], maxDurationMs: 1 } },
  );
  const shapes = fc.array(fc.tuple(fc.subarray([...LEAVES, 'ber*', '*'], { minLength: 1 }), variant), { maxLength: 3 });
  const states = fc.tuple(shapes, fc.subarray(['dba', 'ops'])).map(([rules, memberships]) =>
    inputs(
      rules.map(([leaves, changes], index) => rule(`r${index}`, leaves, changes)),
      { groups: new Map([['alice', memberships]]) },
    ),
  );
  await fc.assert(
    fc.property(states, states, (before, after) => {
      const expected = LEAVES.filter((leaf) => !isDeepStrictEqual(slice(before, leaf), slice(after, leaf)));
      assert.deepEqual(LEAVES.filter(findAffectedLeaves(before, after)), expected);
    }),
    { numRuns: 2_000 },
  );
});

test('every leaf cluster is affected by a global setting, a skipped version or an unknown state', () => {
  const state = inputs([]);
  const lenient = { ...state, policy: { ...state.policy, cutOpenConnections: false } };
  for (const other of [lenient, inputs([], { version: 3 }), undefined]) {
    assert.deepEqual(LEAVES.filter(findAffectedLeaves(state, other)), LEAVES);
    assert.deepEqual(LEAVES.filter(findAffectedLeaves(other, state)), LEAVES);
  }
});

test('updates are compared within a registry session, and only if both are readable', () => {
  const tracker = new LeafPolicyTracker();
  const affected = (session: number, mfaMs: number, text?: string): readonly string[] => {
    const rules = text ?? encodeDistributedPolicy(inputs([rule('db', ['berlin'], { mfaMs })]).policy);
    tracker.record(session, { revision: 1n, policyVersion: 1n, rules, groups: [] });
    return LEAVES.filter(tracker.findAffected());
  };
  assert.deepEqual(affected(1, 600_000), LEAVES);
  assert.deepEqual(affected(1, 600_000), []);
  assert.deepEqual(affected(1, 300_000), ['berlin']);
  assert.deepEqual(affected(2, 600_000), LEAVES);
  assert.deepEqual(affected(2, 600_000, '{"unknown":1}'), LEAVES);
});

test("a site is affected when an app's upstream appears or disappears there", () => {
  const withApps = (version, upstream) =>
    inputs([], { version, appsWithOptions: JSON.stringify([['wiki.example', { upstream, hostHeader: 'wiki' }]]) });
  const affected = (before, after) => LEAVES.filter(findAffectedLeaves(before, after));
  assert.deepEqual(affected(inputs([]), withApps(2, 'wiki.bern:80')), ['bern']);
  assert.deepEqual(affected(withApps(1, 'wiki.bern:80'), withApps(2, 'wiki.bern:80')), []);
  assert.deepEqual(affected(withApps(1, 'wiki.bern:80'), withApps(2, 'wiki.tokyo:80')), ['bern', 'tokyo']);
});

test('a change to the rule of one of 10,000 sites requests one statement', async (t) => {
  const sites = Array.from({ length: 10_000 }, (_, index) => `site${index}`);
  const requested: string[] = [];
  let delivered = 0;
  const cache = new StatementCache({
    fetchStatement: (leaf) => {
      requested.push(leaf);
      return Promise.resolve({ statement: leaf, validMs: 900_000 });
    },
    renewed: () => void (delivered += 1),
    onProblem: (_leaf, detail) => assert.fail(detail),
  });
  t.after(() => cache.close());
  for (const site of sites) cache.keep(site, true);
  await eventually('every site has a statement', () => delivered === sites.length);
  requested.length = 0;

  const rules = sites.map((site) => rule(site, [site]));
  const changed = rules.with(7_000, rule('site7000', ['site7000'], { effect: 'deny' }));
  cache.renewAll(findAffectedLeaves(inputs(rules), inputs(changed, { version: 2 })));
  await eventually('the statement is delivered', () => delivered > sites.length);
  assert.deepEqual(requested, ['site7000']);
});
