import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { evaluatePolicy, mayPublish } from '../rules/decide.ts';
import { parsePort } from '@xylem/base';
import * as fc from 'fast-check';
import { distribute } from '../testing/rules.ts';
import { formatPolicyProblem, readPolicy } from './read-policy.ts';
import { POLICY_LIMITS } from './schema.ts';

const EXAMPLE = `groups:
  dba: [alice, bob]
admins: [alice, group:ops]
rules:
  - name: databases
    allow: [group:dba, user:carol]
    leaves: [berlin, 'edge-*']
    nodes: ['db-*:5432', 'web:80,443', 'bastion']
  - name: never-the-vault
    deny: [everyone]
    leaves: ['*']
    nodes: [vault]
  - name: watched
    record: [everyone]
    leaves: ['*']
    nodes: ['db-*', 'web:2222']
`;

function problemsOf(text: string): readonly string[] {
  const outcome = readPolicy(text);
  assert.equal(outcome.ok, false, 'the policy was taken');
  return outcome.problems.map(formatPolicyProblem);
}

function warningsOf(text: string, users: string[] = ['alice'], groups: string[] = []): readonly string[] {
  const leaves = new Set(['berlin', 'edge-1', 'x']);
  const outcome = readPolicy(text, { users: new Set(users), groups: new Set(groups), leaves });
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return outcome.warnings;
}

describe('a policy document', () => {
  it('is read as written', () => {
    const outcome = readPolicy(EXAMPLE);
    assert.ok(outcome.ok);
    assert.deepEqual(outcome.policy, {
      groups: new Map([['dba', ['alice', 'bob']]]),
      admins: [
        { kind: 'user', user: 'alice' },
        { kind: 'group', group: 'ops' },
      ],
      rules: [
        {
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
        },
        {
          name: 'never-the-vault',
          effect: 'deny',
          subjects: [{ kind: 'everyone' }],
          leaves: ['*'],
          targets: [{ node: 'vault', ports: undefined }],
        },
        {
          name: 'watched',
          effect: 'record',
          subjects: [{ kind: 'everyone' }],
          leaves: ['*'],
          targets: [
            { node: 'db-*', ports: [22] },
            { node: 'web', ports: [2222] },
          ],
        },
      ],
      cutOpenConnections: true,
    });
  });

  it('may be empty, which denies all', () => {
    for (const text of ['', '# nothing yet\n', '{}', 'rules: []\nadmins: []\ngroups: {}']) {
      const outcome = readPolicy(text);
      assert.ok(outcome.ok, text);
      const question = { user: 'alice', groups: [], leaf: 'berlin', node: 'web', port: 80 };
      assert.equal(evaluatePolicy(outcome.policy, question).allowed, false);
    }
  });

  it('treats names as strings even if they look like other YAML types', () => {
    const outcome = readPolicy('rules: [{name: no, allow: [1e3, "007", true], leaves: [0755], nodes: [null, 12:22]}]');
    assert.ok(outcome.ok, JSON.stringify(outcome));
    const [rule] = outcome.policy.rules;
    assert.deepEqual(
      rule?.subjects.map((subject) => (subject.kind === 'user' ? subject.user : '')),
      ['1e3', '007', 'true'],
    );
    assert.deepEqual(rule?.leaves, ['0755']);
  });
});

describe('a 0.1 policy', () => {
  it('may name anonymous, which matches no users and causes a warning', () => {
    const outcome = readPolicy(`admins: [alice]
rules:
  - { name: public, allow: [anonymous], leaves: ['*'], nodes: [web] }
  - { name: staff, allow: [alice], leaves: ['*'], nodes: ['*'] }
  - { name: vault, deny: [everyone, anonymous], leaves: ['*'], nodes: [vault] }
`);
    assert.ok(outcome.ok);
    const allowed = (user: string, node: string): boolean =>
      evaluatePolicy(outcome.policy, { user, groups: [], leaf: 'berlin', node, port: 80 }).allowed;
    assert.deepEqual(
      [allowed('alice', 'web'), allowed('alice', 'vault'), allowed('bob', 'web'), allowed('anonymous', 'web')],
      [true, false, false, false],
    );
    assert.deepEqual(
      outcome.warnings.map((warning) => warning.split(',')[0]),
      ['rule public: "anonymous" matches no users', 'rule vault: "anonymous" matches no users'],
    );
    assert.deepEqual(
      distribute(outcome.policy).rules.map(({ name }) => name),
      ['staff', 'vault'],
    );
  });

  it('may have more than 2,000 rules and 256 KiB', () => {
    const rule = (index: number): string =>
      `  - { name: rule-${index}, allow: [alice], leaves: [berlin], nodes: [${'n'.repeat(60)}] }`;
    const text = `rules:\n${Array.from({ length: 2_500 }, (_, index) => rule(index)).join('\n')}`;
    assert.ok(text.length > 262_144);
    const outcome = readPolicy(text);
    assert.ok(outcome.ok);
    assert.equal(distribute(outcome.policy).rules.length, 2_500);
  });
});

describe('publish permission', () => {
  const outcome = readPolicy(`apps:
  wiki.apps.example: wiki.berlin:80
rules:
  - { name: games, allow: [alice], leaves: [berlin], nodes: ['game:25565,19132/udp', shell], publish: [20000-20099, 53/udp, '*.apps.example'] }
  - { name: more, allow: [alice], leaves: ['*'], nodes: [web] }
  - { name: shells, record: [everyone], leaves: ['*'], nodes: [shell] }
`);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  const { policy } = outcome;
  const may = (node: string, port: string, at: string): boolean => {
    const question = { user: 'alice', groups: [], leaf: 'berlin', node, port: parsePort(port) ?? 0 };
    return mayPublish(policy, question, parsePort(at) ?? at);
  };

  it('covers the listed host names and ports of one protocol', () => {
    for (const at of ['20000', '20099', '53/udp', 'demo.apps.example']) assert.ok(may('game', '25565', at), at);
    for (const at of ['19999', '20100', '53', '20000/udp', 'apps.example']) assert.ok(!may('game', '25565', at), at);
    assert.ok(may('game', '19132/udp', '53/udp'));
    assert.ok(!may('game', '19132', '53/udp'), 'the rule allows the UDP port alone');
  });

  it('is denied by default and for shells that must be recorded', () => {
    assert.ok(!may('web', '80', '20000'));
    assert.ok(!may('shell', '22', '20000'));
    assert.ok(may('shell', '80', '20000'));
  });

  it('excludes the host names of apps, even ones added later', () => {
    assert.ok(!may('game', '25565', 'wiki.apps.example'));
  });

  it('is preserved in the distributed form', () => {
    assert.deepEqual(distribute(policy).rules, policy.rules);
  });

  it('requires a valid location', () => {
    for (const place of ['20099-20000', '0', '70000', '*', 'localhost', '20000-20099/sctp', '*.*.example']) {
      const [problem] = problemsOf(
        `rules: [{name: a, allow: [b], leaves: [c], nodes: [d], publish: [${JSON.stringify(place)}]}]`,
      );
      assert.match(problem ?? '', /invalid publish location .*; write ports such as 20000-20099/, place);
    }
  });
});

describe('policy errors', () => {
  it('point to networks if nodes lists an address or subnet', () => {
    for (const entry of ['10.1.0.0/16', '10.1.0.5:22', 'fd00::/64']) {
      const problems = problemsOf(`rules: [{ name: lan, allow: [alice], leaves: [berlin], nodes: ['${entry}'] }]`);
      assert.match(problems.join(), /is an IP address or subnet, not a node name; list it under networks$/);
    }
  });

  it('are all reported together, each with its position and remedy', () => {
    const text = `groups:
  dba: [Al/ce, group:web]
admins: [everyone]
rule: []
rules:
  - name: one
    allow: [group:dba]
    leaves: [Ber_in]
    nodes: [db.berlin, 'web:0', 'a:b:c', '-x']
  - name: one
    leaves: []
    nodes: web
  - allow: [everyone]
    deny: [alice]
    leaves: ['*']
    nodes: ['*']
    name: both
`;
    assert.deepEqual(problemsOf(text), [
      `line 2, column 9: groups: invalid user name "Al/ce"; use 1 to 128 of a-z 0-9 . _ @ - ' +`,
      'line 2, column 16: groups: groups cannot be nested; list the users instead',
      'line 3, column 10: admins[1]: everyone cannot be an administrator; list users and groups',
      'line 4, column 1: unknown key "rule"; valid keys are groups, admins, auditors, requireMfa, rules, apps, sharing, recordings, cutOpenConnections',
      'line 8, column 14: rules[1].leaves[1]: invalid name pattern "Ber_in"; use 1 to 63 letters, digits or hyphens, with * as a wildcard',
      'line 9, column 13: rules[1].nodes[1]: "db.berlin" includes a site name; put the site in the rule\'s sites list',
      'line 9, column 24: rules[1].nodes[2]: invalid port "0"; use ports from 1 to 65535, as in 80,443 or 8000-8100 or 53/udp, or omit the colon to match every port',
      'line 9, column 33: rules[1].nodes[3]: "a:b:c" has more than one colon; write NODE or NODE:PORT,PORT',
      'line 9, column 42: rules[1].nodes[4]: invalid name pattern "-x": names cannot begin or end with -',
      'line 10, column 11: rules[2].name: the rule on line 6 has the same name; rule names must be unique',
      'line 11, column 13: rules[2].leaves: is empty; list at least one',
      'line 12, column 12: rules[2].nodes: must be a list, such as [a, b] or one "- item" per line',
      'line 13, column 5: rules[3]: has more than one of allow, deny, record and seal; specify exactly one',
    ]);
  });

  it('name what is missing', () => {
    assert.deepEqual(problemsOf('rules:\n  - allow: [everyone]\n    nodes: [web]\n'), [
      'line 2, column 5: rules[1]: the key "name" is missing; add it',
      'line 2, column 5: rules[1]: the key "sites" is missing; add it, or add "labels"',
    ]);
    assert.deepEqual(problemsOf('rules:\n  - { name: a, leaves: [a], nodes: [a] }\n'), [
      'line 2, column 5: rules[1]: has none of allow, deny, record and seal; specify exactly one',
    ]);
  });

  it('include YAML features that make a document ambiguous', () => {
    assert.match(problemsOf('admins: [alice]\nadmins: [bob]')[0] ?? '', /^line 2, column 1: duplicate key "admins"/);
    assert.match(
      problemsOf('groups: {a: &x [alice], b: *x}').join('; '),
      /YAML anchors \(&x\) are not supported.*\*x is a YAML alias/,
    );
    assert.match(problemsOf('groups: {a: [b]}\n<<: {rules: []}').join('; '), /line 2, column 1: YAML merge keys/);
    assert.match(problemsOf('admins: !!set [alice]').join('; '), /tag/i);
    assert.match(problemsOf('admins: !x alice').join('; '), /tag/i);
    assert.match(problemsOf('admins: []\n---\nadmins: [alice]')[0] ?? '', /single YAML document/);
    assert.match(problemsOf('? [a, b]\n: c').join('; '), /keys must be strings/);
    assert.match(problemsOf('{admins: [alice}').join('; '), /invalid YAML/);
    const shifted = problemsOf('rules:\n  - name: a\n   allow: [alice]\n');
    assert.ok(shifted.length > 0 && shifted.every((problem) => problem.includes('invalid YAML')), shifted.join('; '));
    assert.match(problemsOf('- a\n- b').join('; '), /must be a mapping of keys/);
    assert.match(problemsOf('__proto__: {admins: [alice]}').join('; '), /unknown key "__proto__"/);
    assert.match(problemsOf('groups: {__proto__: [alice]}').join('; '), /invalid group name "__proto__"/);
    const ports = 'rules: [{name: a, allow: [everyone], leaves: [x], nodes: [web], ports: [22]}]';
    assert.match(
      problemsOf(ports).join('; '),
      /rules\[1\]: unknown key "ports"; write ports after the node name, as in nodes: \['web:80,443'\]/,
    );
    assert.match(problemsOf('cutOpenConnections: yes').join('; '), /must be true or false/);
    assert.match(problemsOf('admins: ["user:anonymous"]').join('; '), /invalid subject "user:anonymous"/);
    assert.match(problemsOf('admins: [anonymous]').join('; '), /anonymous cannot be an administrator/);
    assert.match(problemsOf('groups: {a: [everyone]}').join('; '), /invalid user name "everyone"/);
    assert.match(problemsOf('rules: "\\e[2J\\u202e"\nadmins: ["\\e[2J"]').join('; '), /invalid subject "\\u001b\[2J"/);
  });

  it('are found in bounded time and memory for malicious input', () => {
    const laughs = ['a: &a [x,x,x,x,x,x,x,x,x]'];
    for (const [index, letter] of 'bcdefghi'.split('').entries()) {
      const before = 'abcdefghi'[index] ?? '';
      laughs.push(`${letter}: &${letter} [${Array.from({ length: 9 }, () => `*${before}`).join(',')}]`);
    }
    assert.ok(problemsOf(laughs.join('\n')).length > 9);
    assert.match(problemsOf(`rules: ${'['.repeat(200_000)}`).join('; '), /nests/);
    assert.match(problemsOf('x'.repeat(POLICY_LIMITS.bytes + 1))[0] ?? '', /more than 1048576 bytes/);
    const used = process.cpuUsage();
    const keys = Array.from({ length: 10_000 }, (_, index) => `k${index}: []`).join('\n');
    assert.equal(problemsOf(keys).length <= 51, true);
    assert.ok(process.cpuUsage(used).user < 10_000_000, 'the work grows faster than the number of keys');
  });

  it('include lists that exceed their limits', () => {
    const many = (count: number): string => Array.from({ length: count }, (_, index) => `n${index}`).join(', ');
    const rule = (leaves: string): string => `rules: [{name: a, allow: [everyone], nodes: [a], leaves: [${leaves}]}]`;
    assert.ok(readPolicy(rule(many(256))).ok);
    assert.deepEqual(problemsOf(rule(many(257))), ['line 1, column 58: rules[1].leaves: has more than 256 entries']);
  });
});

describe('policy warnings', () => {
  const rule = (text: string): string => `admins: [alice]\nrules:\n${text}`;

  it('report entries that have no effect', () => {
    assert.deepEqual(warningsOf(''), [
      'the policy has no allow rules, so every connection is denied',
      "the policy lists no admins, so only the registry's local administrator can make changes",
    ]);
    assert.deepEqual(warningsOf(EXAMPLE, ['carol'], ['ops']), []);
    const covered = `  - {name: a, allow: [alice], leaves: [edge-1], nodes: ['vault-*:22']}
  - {name: b, deny: [everyone], leaves: ['edge-*'], nodes: ['v*']}`;
    assert.deepEqual(warningsOf(rule(covered)), ['rule a can never match: rule b denies everything that it allows']);
    assert.deepEqual(warningsOf(rule(covered.replace("'v*'", "'v*:23'"))), []);
  });

  it('name leaf clusters that do not exist', () => {
    assert.deepEqual(
      warningsOf(rule("  - {name: a, allow: [alice], leaves: [berln, berlin, 'tokyo-*'], nodes: [y]}")),
      ['rule a: no agent of site berln has joined; check the spelling'],
    );
  });

  it('report subjects that are likely mistakes', () => {
    const text = `groups: {dba: [bob]}\n${rule('  - {name: a, allow: [dba, carrol, group:bob, group:web, group:sso], leaves: [x], nodes: [y]}')}`;
    assert.deepEqual(warningsOf(text, ['alice', 'carol'], ['sso']), [
      'rule a: there is no user dba, but there is a group of that name; write group:dba',
      'rule a: user carrol does not exist yet; check the spelling',
      'rule a: there is no group bob, but there is a user of that name; write user:bob',
      'rule a: no user is in group web yet',
    ]);
  });
});

describe('any text', () => {
  it('is parsed or rejected without throwing', async () => {
    const piece = fc.constantFrom(
      ...'{}[]:,-&*!|>\'"#\n '.split(''),
      'rules',
      'name',
      'allow',
      'a',
      '<<',
      '? ',
      '---\n',
      '\t',
    );
    const texts = fc.oneof(
      fc.array(piece, { maxLength: 40 }).map((pieces) => pieces.join('')),
      fc.string(),
    );
    await fc.assert(
      fc.property(texts, (text) => {
        const outcome = readPolicy(text);
        if (!outcome.ok) assert.ok(outcome.problems.every(({ message }) => !/[\n\u001b]/.test(message)));
      }),
      { numRuns: 1_000 },
    );
  });
});

describe('a rule with a site key', () => {
  it('is rejected with the name of the right key', () => {
    const problems = problemsOf('rules:\n  - { name: web, allow: [alice], site: berlin, nodes: [web] }\n');
    assert.match(problems.join('\n'), /unknown key "site"; list a rule's sites under sites/);
  });
});
