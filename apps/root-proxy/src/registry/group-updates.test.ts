import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { buildGroupUpdates, encodeDistributedPolicy, evaluatePolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { registry } from '@xylem/wire/registry';
import { GroupUpdateAssembler } from './group-updates.ts';

type Groups = ReadonlyMap<string, readonly string[]>;

const [USERS, GROUPS, SITES] = [
  ['ann', 'bob', 'cy'],
  ['dev', 'ops', 'dba'],
  ['berlin', 'tokyo'],
];
const DIALS = USERS.flatMap((user) => SITES.map((leaf) => ({ user, leaf, node: 'web', port: 80 })));
const SUBJECTS = [...USERS, ...GROUPS.map((group) => `group:${group}`)];

test('a root proxy that follows the changes decides by the latest state, and never by a part of a change', async () => {
  const rule = fc.tuple(fc.constantFrom('allow', 'deny'), fc.constantFrom(...SUBJECTS), fc.constantFrom(...SITES, '*'));
  const changes = fc.array(fc.tuple(fc.constantFrom(...USERS), fc.subarray(GROUPS)), { maxLength: 2 });
  const steps = fc.array(fc.tuple(fc.array(rule, { maxLength: 4 }), changes), { maxLength: 6 });
  const follow = fc.property(steps, (states) => {
    const [assembler, authorizer] = [new GroupUpdateAssembler(), new DialAuthorizer((detail) => assert.fail(detail))];
    let groups: Groups = new Map();
    for (const [rules, changed] of states) {
      const written = rules.map(([effect, subject, site], index) => ({
        ...{ name: `r${index}`, [effect]: [subject] },
        ...{ sites: [site], nodes: ['web'] },
      }));
      const read = readPolicy(JSON.stringify({ rules: written }));
      assert.ok(read.ok);
      const before = groups;
      groups = new Map([...new Map([...groups, ...changed])].filter(([, own]) => own.length > 0));
      for (const value of buildGroupUpdates(before, groups))
        assert.equal(assembler.receive({ kind: { $case: 'groups', value } }), undefined);
      const value = registry.Security.fromPartial({
        rules: encodeDistributedPolicy(read.policy),
        usesGroupUpdates: true,
      });
      const { kind } = assembler.receive({ kind: { $case: 'security', value } }) ?? {};
      assert.equal(kind?.$case, 'security');
      const decide = (): boolean[] => DIALS.map((dial) => authorizer.denial(dial) === undefined);
      const [earlier, isNew] = [decide(), authorizer.update(kind.value)];
      const fresh = DIALS.map(
        (dial) => evaluatePolicy(read.policy, { ...dial, groups: groups.get(dial.user) ?? [], nowMs: 0 }).allowed,
      );
      assert.deepEqual(decide(), fresh);
      if (!isNew) assert.deepEqual(earlier, fresh, 'open connections must be checked again');
    }
  });
  await fc.assert(follow, { seed: 1, numRuns: 200 });
});

test('all memberships are sent in small messages, and after that only the changed users', () => {
  const own = Array.from({ length: 199 }, (_, index) => `team${index}`);
  const all: Groups = new Map(Array.from({ length: 120 }, (_, index) => [`user${index}`, own]));
  assert.deepEqual(
    buildGroupUpdates(new Map(), all).map(({ users }) => users.length),
    [50, 50, 20],
  );
  assert.deepEqual(buildGroupUpdates(all, new Map(all).set('user7', ['ops'])), [
    { users: [{ user: 'user7', groups: ['ops'] }] },
  ]);
});

test('the memberships from a registry without group updates are taken as they are', () => {
  const value = registry.Security.fromPartial({ groups: [{ user: 'ann', groups: ['ops'] }] });
  const message = { kind: { $case: 'security', value } } as const;
  assert.equal(new GroupUpdateAssembler().receive(message), message);
});
