import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PolicyDocument } from './document.ts';
import { findBlankPolicyProblem, formatPolicyProblem, readNewPolicy, readPolicy } from './read-policy.ts';
import { POLICY_LIMITS } from './schema.ts';

const RULES = 'rules:\n  - name: ops\n    allow: [everyone]\n    sites: [berlin]\n    nodes: [web]\n';

function listProblems(text: string): readonly string[] {
  const outcome = readNewPolicy(text);
  return outcome.ok ? [] : outcome.problems.map(formatPolicyProblem);
}

for (const [text, expected] of [
  [RULES.replace('    sites', '\tsites'), /^line 4, column 1: the line is indented with a tab/],
  [RULES.replace('    allow', '  \tallow'), /^line 3, column 3: the line is indented with a tab/],
  [RULES.replace('    sites', '\u00a0\u00a0\u00a0\u00a0sites'), /^line 4, column 1: .* no-break space \(U\+00A0\)/],
  [RULES.replace('- name', '-\u00a0name'), /^line 2, column 4: .* no-break space/],
  [RULES.replace('name: ', 'name:\u202f'), /^line 2, column 10: .* no-break space \(U\+202F\)/],
  [RULES.replace('ops', 'ops\u00a0'), /^line 2, column 14: .* no-break space/],
  [RULES.replace('[web]', '[\ufeffweb]'), /^line 5, column 13: .* byte order mark/],
  [`# a\u00a0: b\n${RULES}color: 'a\u00a0'\n`, /^line 7, column 1: unknown key "color"/],
  ['{\n\t"admins": ["a"]\n\t"rules": []\n}', /^line \d, column \d+: invalid YAML/],
  [RULES.replaceAll('\n', '\r'), /^line 1, column 7: .* carriage return/],
  [`\`\`\`yaml\n${RULES}\`\`\`\n`, /^line 1, column 1: .* Markdown code fence/],
  ['['.repeat(100), /nests too deeply/],
  ['- '.repeat(100), /nests too deeply/],
] as const) {
  test(`the first problem of ${JSON.stringify(text.slice(0, 70))} is ${expected.source}`, () => {
    assert.match(listProblems(text)[0] ?? '', expected);
  });
}

test('a comment does not hide a policy with CR line endings', () => {
  assert.match(findBlankPolicyProblem(`# Ours\n${RULES}`.replaceAll('\n', '\r')), /^line 1: .* carriage return/);
  assert.equal(findBlankPolicyProblem(`# Ours\n${RULES}`.replaceAll('\n', '\r\n')), undefined);
});

test('a byte order mark may start the policy, and each file that it was joined from', () => {
  const plain = readNewPolicy(`admins: [alice]\n${RULES}`);
  assert.ok(plain.ok);
  assert.deepEqual(readNewPolicy(`\ufeff# ours\n---\n\ufeffadmins: [alice]\n\ufeff${RULES}`), plain);
});

test('the limit on tokens does not apply to a stored policy', () => {
  const text = RULES + '\n'.repeat(POLICY_LIMITS.tokens);
  assert.match(listProblems(text).join(), /more than 400000 words, punctuation marks and lines/);
  assert.ok(readPolicy(text).ok);
});

test('empty keys are limited, although they have few tokens', () => {
  const document = new PolicyDocument(`[${':,'.repeat(12)}]`, 30);
  assert.match(document.problems[0]?.message ?? '', /too many keys/);
  assert.deepEqual(new PolicyDocument('a: b\n'.repeat(10), 30).problems, []);
});

test('only the first of thousands of problems are described', () => {
  const problems = listProblems(`admins: [${'"",'.repeat(5_000)}]`);
  assert.equal(problems.length, 51);
  assert.match(problems[50] ?? '', /and at least 950 more problems/);
});
