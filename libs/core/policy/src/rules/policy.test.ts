import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { evaluatePolicy, evaluatePolicyForAnyPort } from './decide.ts';
import { formatDenial, permitsConnection } from './explain.ts';
import { isAdmin, resolvePrincipals } from './principals.ts';
import { matchesPattern } from './pattern.ts';
import { slicePolicyForLeaf, mergeGroupMembers } from './rule-index.ts';
import type { PolicyQuery, Policy, Rule, Subject } from './types.ts';
import { policies, questions } from '../testing/arbitraries.ts';

const EMPTY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

const DATABASES: Rule = {
  name: 'databases',
  effect: 'allow',
  subjects: [
    { kind: 'group', group: 'dba' },
    { kind: 'user', user: 'carol' },
  ],
  leaves: ['berlin', 'edge-*'],
  targets: [
    { node: 'db-*', ports: [5432] },
    { node: 'web', ports: [80, 443] },
    { node: 'bastion', ports: undefined },
  ],
};
const VAULT: Rule = {
  name: 'never-the-vault',
  effect: 'deny',
  subjects: [{ kind: 'everyone' }],
  leaves: ['*'],
  targets: [{ node: 'vault', ports: undefined }],
};
const POLICY: Policy = { ...EMPTY, groups: new Map([['dba', ['alice', 'bob']]]), rules: [DATABASES, VAULT] };

const QUESTION: PolicyQuery = { user: 'alice', groups: [], leaf: 'berlin', node: 'db-1', port: 5432 };

function reasonFor(changes: Partial<PolicyQuery>, policy: Policy = POLICY): string {
  return evaluatePolicy(policy, { ...QUESTION, ...changes }).reason;
}

describe('reasons', () => {
  it('name the allow rule and the matching subject', () => {
    assert.deepEqual(evaluatePolicy(POLICY, QUESTION), {
      allowed: true,
      rule: 'databases',
      recordedBy: undefined,
      reason: 'rule databases allows group:dba to reach db-1.berlin:5432',
    });
    assert.equal(
      reasonFor({ user: 'carol', groups: ['dba'] }),
      'rule databases allows user:carol to reach db-1.berlin:5432',
    );
  });

  it('name the deny rule and the allow rule that it overrides', () => {
    const open: Rule = { ...DATABASES, name: 'all', targets: [{ node: '*', ports: undefined }] };
    const policy = { ...POLICY, rules: [open, VAULT] };
    assert.deepEqual(evaluatePolicy(policy, { ...QUESTION, node: 'vault' }), {
      allowed: false,
      rule: 'never-the-vault',
      recordedBy: undefined,
      reason:
        'rule never-the-vault denies everyone access to vault.berlin:5432; it overrides rule all, which allows it',
    });
  });

  it('name the closest rule and what did not match', () => {
    const on = 'rule databases allows group:dba on berlin, but only';
    assert.equal(reasonFor({ port: 22 }), `${on} port 5432 of db-*, not port 22`);
    assert.equal(reasonFor({ node: 'web', port: 22 }), `${on} ports 80, 443 of web, not port 22`);
    assert.equal(reasonFor({ node: 'mail' }), `${on} db-*:5432, web:80,443, bastion, not mail`);
    assert.equal(
      reasonFor({ leaf: 'tokyo' }),
      'rule databases allows group:dba to reach db-1:5432, but only in berlin, edge-*, not in tokyo',
    );
    assert.equal(
      reasonFor({ user: 'dave', groups: ['web'] }),
      'rule databases allows db-1.berlin:5432, but only to group:dba, user:carol, not to dave (web)',
    );
    assert.equal(reasonFor({ user: 'dave', leaf: 'tokyo' }), 'no rule allows dave to reach db-1.tokyo:5432');
  });

  it('state that an empty policy denies everything', () => {
    assert.equal(reasonFor({}, EMPTY), 'the policy has no allow rules, so all access is denied');
  });

  it('fit on one short line even with long lists', () => {
    const many: Rule = { ...DATABASES, leaves: Array.from({ length: 256 }, (_, index) => `leaf-${index}`) };
    assert.match(
      reasonFor({}, { ...POLICY, rules: [many] }),
      /only in leaf-0, leaf-1, leaf-2, leaf-3 and 252 more, not/,
    );
  });
});

describe('a record rule', () => {
  const WATCHED: Rule = { ...VAULT, name: 'watched', effect: 'record', targets: [{ node: 'db-*', ports: [5432] }] };
  const policy = { ...POLICY, rules: [WATCHED, DATABASES] };

  it('permits only recorded sessions, and explains how to open one', () => {
    const decision = evaluatePolicy(policy, QUESTION);
    assert.deepEqual([decision.allowed, decision.recordedBy], [true, 'watched']);
    assert.deepEqual([permitsConnection(decision, true), permitsConnection(decision, false)], [true, false]);
    assert.match(
      decision.reason,
      /but rule watched requires a recorded session: ask an administrator .* for an SSH server use xylem ssh -p 5432 db-1\.berlin, .* as the user db-1\.berlin:5432/,
    );
    assert.match(formatDenial(decision, { ...QUESTION, isDatabase: true }), /: use xylem db connect db-1\.berlin$/);
    assert.match(formatDenial(decision, { ...QUESTION, node: 'xylem-kubernetes', port: 443 }), /: use kubectl /);
    assert.match(
      formatDenial(decision, QUESTION),
      /rule watched .* use xylem ssh -p 5432 db-1\.berlin, .* as the user db-1\.berlin:5432$/,
    );
    assert.match(
      formatDenial(decision, { ...QUESTION, port: 22 }),
      /use xylem ssh db-1\.berlin, the web terminal, or ssh to the root proxy's address and port as the user db-1\.berlin$/,
    );
  });

  it('allows nothing', () => {
    assert.equal(evaluatePolicy({ ...policy, rules: [WATCHED] }, QUESTION).allowed, false);
  });
});

describe('a node whose port is not known yet', () => {
  it('may be dialled when there is a port that would be allowed', async () => {
    await fc.assert(
      fc.property(policies, questions, (policy, question) => {
        // All ports that these policies do not mention behave alike.
        const some = [22, 80, 443, 5432, 9].some((port) => naive(policy, { ...question, port }));
        assert.equal(evaluatePolicyForAnyPort(policy, question).allowed, some);
      }),
      { numRuns: 2_000 },
    );
  });

  it('is decided quickly however many ports the policy lists', () => {
    const ports = Array.from({ length: 256 }, (_, index) => index);
    const rules = Array.from({ length: 250 }, (_, index): Rule => ({
      name: `r${index}`,
      effect: index === 0 ? 'allow' : 'deny',
      subjects: [{ kind: 'everyone' }],
      leaves: ['*'],
      targets: [{ node: 'db-1', ports: ports.map((port) => 1 + index * 256 + port) }],
    }));
    const policy = { ...EMPTY, rules };
    assert.equal(evaluatePolicyForAnyPort(policy, QUESTION).allowed, true);
    const denied: Rule = { ...VAULT, name: 'all', targets: [{ node: '*', ports: undefined }] };
    const decision = evaluatePolicyForAnyPort({ ...policy, rules: [...rules, denied] }, QUESTION);
    assert.deepEqual([decision.allowed, decision.rule], [false, 'all']);
  });
});

/** A naive reference implementation of the policy semantics. */
function naive(policy: Policy, question: PolicyQuery): boolean {
  const speaksOf = (subject: Subject): boolean => {
    if (subject.kind === 'everyone') return true;
    if (subject.kind === 'user') return subject.user === question.user;
    const listed = policy.groups.get(subject.group) ?? [];
    return listed.includes(question.user) || question.groups.includes(subject.group);
  };
  const matching = policy.rules.filter(
    (rule) =>
      rule.effect !== 'record' &&
      rule.subjects.some(speaksOf) &&
      rule.leaves.some((leaf) => asRegExp(leaf).test(question.leaf)) &&
      rule.targets.some(
        ({ node, ports }) => asRegExp(node).test(question.node) && (ports ?? [question.port]).includes(question.port),
      ),
  );
  return matching.length > 0 && matching.every((rule) => rule.effect === 'allow');
}

function asRegExp(pattern: string): RegExp {
  return new RegExp(`^${pattern.split('*').join('.*')}$`);
}

describe('any policy', () => {
  const RUNS = { numRuns: 2_000 };

  it('agrees with the reference implementation', async () => {
    let allowed = 0;
    await fc.assert(
      fc.property(policies, questions, (policy, question) => {
        const decision = evaluatePolicy(policy, question);
        if (decision.allowed) allowed += 1;
        assert.equal(decision.allowed, naive(policy, question), decision.reason);
        assert.equal(decision.reason.includes('\n'), false);
      }),
      RUNS,
    );
    assert.ok(allowed > RUNS.numRuns / 50, `only ${allowed} of the questions were allowed: the property says little`);
  });

  it('decides the same in any order of its rules, with the same reason', async () => {
    const shuffled = policies.chain((policy) =>
      fc.shuffledSubarray([...policy.rules], { minLength: policy.rules.length }).map((rules) => ({ policy, rules })),
    );
    await fc.assert(
      fc.property(shuffled, questions, ({ policy, rules }, question) => {
        assert.deepEqual(evaluatePolicy({ ...policy, rules }, question), evaluatePolicy(policy, question));
      }),
      RUNS,
    );
  });

  it('never loses a permission when an allow rule is added or a deny rule is removed', async () => {
    await fc.assert(
      fc.property(policies, policies, questions, (policy, other, question) => {
        const before = evaluatePolicy(policy, question).allowed;
        const allows = other.rules.filter((rule) => rule.effect === 'allow');
        const more = allows.map((rule) => ({ ...rule, name: `x${rule.name}` }));
        const fewer = policy.rules.filter((rule) => rule.effect === 'allow');
        if (!before) return;
        assert.equal(evaluatePolicy({ ...policy, rules: [...policy.rules, ...more] }, question).allowed, true);
        assert.equal(evaluatePolicy({ ...policy, rules: fewer }, question).allowed, true);
      }),
      RUNS,
    );
  });

  it('never allows what a matching deny rule denies', async () => {
    await fc.assert(
      fc.property(policies, questions, (policy, question) => {
        const denies = policy.rules.map((rule) => ({ ...rule, effect: 'allow' as const }));
        for (const rule of policy.rules.filter(({ effect }) => effect === 'deny')) {
          const alone = { ...policy, rules: denies.filter(({ name }) => name === rule.name) };
          if (evaluatePolicy(alone, question).allowed) assert.equal(evaluatePolicy(policy, question).allowed, false);
        }
      }),
      RUNS,
    );
  });

  it('is decided for one leaf cluster by its slice, which denies elsewhere', async () => {
    await fc.assert(
      fc.property(policies, questions, (policy, question) => {
        const { reason: _ofWhole, ...whole } = evaluatePolicy(policy, question);
        const { reason: _ofSlice, ...own } = evaluatePolicy(slicePolicyForLeaf(policy, question.leaf), question);
        assert.deepEqual(own, whole);
        assert.equal(evaluatePolicy(slicePolicyForLeaf(policy, 'elsewhere'), question).allowed, false);
      }),
      RUNS,
    );
  });

  it('makes the same decisions after external groups are merged in', async () => {
    await fc.assert(
      fc.property(policies, questions, (policy, question) => {
        const complete = mergeGroupMembers(policy, new Map([[question.user, question.groups]]));
        assert.deepEqual(evaluatePolicy(complete, { ...question, groups: [] }), evaluatePolicy(policy, question));
      }),
      RUNS,
    );
  });
});

describe('patterns', () => {
  it('match like the equivalent regular expression', async () => {
    const pattern = fc.string({ unit: fc.constantFrom('a', 'b', '*'), maxLength: 8 });
    const name = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 10 });
    await fc.assert(
      fc.property(pattern, name, (text, value) => matchesPattern(text, value) === asRegExp(text).test(value)),
      { numRuns: 5_000 },
    );
  });

  it('match in time proportional to pattern length times name length', () => {
    // A matcher that backtracks would never finish.
    assert.equal(matchesPattern(`${'*a'.repeat(31)}b`, 'a'.repeat(63)), false);
  });
});

describe('principals', () => {
  it('combine policy groups with external groups', () => {
    assert.deepEqual([...resolvePrincipals(POLICY, 'alice', ['ops']).groups].sort(), ['dba', 'ops']);
  });

  it('are administrators only if listed by user or group', () => {
    const policy: Policy = {
      ...POLICY,
      admins: [{ kind: 'user', user: 'carol' }, { kind: 'group', group: 'dba' }, { kind: 'everyone' }],
    };
    assert.equal(isAdmin(policy, 'carol', []), true);
    assert.equal(isAdmin(policy, 'alice', []), true);
    assert.equal(isAdmin(policy, 'dave', ['dba']), true);
    assert.equal(isAdmin(policy, 'dave', []), false);
    assert.equal(isAdmin(EMPTY, 'alice', ['ops']), false);
  });
});
