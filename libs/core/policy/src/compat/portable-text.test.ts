import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { canonicalPolicy } from '../file/canonical.ts';
import { locatePolicyWarnings } from '../file/locate-warnings.ts';
import { applyTextEdits, toPortablePolicy } from './portable-text.ts';
import { formatPolicyProblem, readNewPolicy } from '../file/read-policy.ts';
import { POLICY_LIMITS } from '../file/schema.ts';

const policyWith = (keys: string): string => `rules: [{name: r, allow: [alice], nodes: [db], ${keys}}]`;

function canonicalOf(text: string): string {
  const outcome = readNewPolicy(text);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return canonicalPolicy(outcome.policy);
}

function problemsOf(text: string): string {
  const outcome = readNewPolicy(text);
  assert.ok(!outcome.ok, 'the policy was accepted');
  return outcome.problems.map(formatPolicyProblem).join('\n');
}

describe('the key sites', () => {
  it('means the same as leaves', () => {
    assert.equal(canonicalOf(policyWith('sites: [berlin]')), canonicalOf(policyWith('leaves: [berlin]')));
  });

  it('is refused together with leaves', () => {
    assert.match(problemsOf(policyWith('sites: [a], leaves: [a]')), /^line 1, .*has both sites and leaves/);
  });

  it('gives a warning the position of an unknown site', () => {
    const text = 'admins: [alice]\nrules:\n- name: r\n  allow: [alice]\n  nodes: [db]\n  sites: [berlin, oslo]';
    const outcome = readNewPolicy(text, { users: new Set(['alice']), groups: new Set(), leaves: new Set(['berlin']) });
    assert.ok(outcome.ok);
    const places = locatePolicyWarnings(text, outcome.warningsWithPaths).map(({ line, column }) => [line, column]);
    assert.deepEqual(places, [[6, 19]]);
  });
});

describe('a plain date in until', () => {
  it('means the last second of that day in UTC', () => {
    for (const date of ['2030-01-31', '2028-02-29', '9999-12-31'])
      assert.ok(canonicalOf(policyWith(`sites: [a], until: ${date}`)).includes(`"until":"${date}T23:59:59Z"`));
  });

  it('must exist and be complete', () => {
    for (const date of ['2030-02-29', '2030-13-01', '2030-1-31', '2030-01', '20300131', '2030-01-31T18:00'])
      assert.match(problemsOf(policyWith(`sites: [a], until: ${date}`)), /until: invalid time/, date);
  });
});

describe('the portable text', () => {
  const rule = 'rules:\n- name: r\n  allow: [alice]\n  nodes: [db]\n';
  const texts = {
    'block style': `${rule}  until: 2030-01-31 # \u{1F600}\n  sites:\n  - a\n- {name: s, deny: [bob], sites: [b], nodes: [db]}`,
    'CRLF and a byte order mark': `\uFEFF${rule}  sites: [a]\n  until: '2030-01-31'\n`.replaceAll('\n', '\r\n'),
    JSON: JSON.stringify({ rules: [{ name: 'r', allow: ['a'], nodes: ['db'], sites: ['a'], until: '2030-01-31' }] }),
    escapes: `${rule}  "si\\x74es": [a]\n  "unt\\x69l": "2030\\x2d01-31"\n`,
    'a block scalar': `${rule}  until: >- # 2030-01-31\n    2030-01-31\n  sites: [a]\n`,
  };

  for (const [style, text] of Object.entries(texts)) {
    it(`has the same meaning and restores the original: ${style}`, () => {
      const { yaml, undo } = toPortablePolicy(text);
      assert.match(yaml, /leaves/);
      assert.match(yaml, /2030-01-31T23:59:59Z/);
      assert.deepEqual(toPortablePolicy(yaml).undo, []);
      assert.equal(canonicalOf(yaml), canonicalOf(text));
      assert.equal(applyTextEdits(yaml, undo), text);
    });
  }

  for (const text of [
    `auditors: [eve]\n${rule}  leaves: [a]\n`,
    `admins: [a]\nauditors: # who\n  - eve\n  - group:audit # last\n${rule}  leaves: [a]\n`,
    `admins: [a]\r\nauditors:\r\n- eve\r\ncutOpenConnections: false`,
    `admins: [a]\nauditors:\n- eve`,
    '{"auditors": ["eve"] , "admins": ["a"]}',
    '{"admins": ["a"], "auditors": ["eve"]}',
    'auditors: [eve]\n',
  ]) {
    it(`omits the auditors, which older registries reject: ${JSON.stringify(text.slice(0, 40))}`, () => {
      const { yaml, undo } = toPortablePolicy(text);
      assert.doesNotMatch(yaml, /auditors|eve/);
      assert.equal(canonicalOf(yaml), canonicalOf(text));
      assert.equal(applyTextEdits(yaml, undo), text);
    });
  }

  it('leaves comments, groups and labels named sites unchanged', () => {
    const text = `# sites: x\ngroups: {sites: [a]}\n${policyWith('labels: {sites: a, until: 2030-01-31}')}`;
    assert.deepEqual(toPortablePolicy(text), { yaml: text, undo: [] });
  });

  it('counts towards the size limit of a new policy', () => {
    const padded = (keys: string): string => `${policyWith(keys)} #`.padEnd(POLICY_LIMITS.bytes, 'x');
    assert.ok(readNewPolicy(padded('leaves: [a]')).ok);
    assert.match(problemsOf(padded('sites: [a]')), /more than 1048576 bytes/);
  });
});
