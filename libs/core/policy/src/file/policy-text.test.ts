import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { Composer } from 'yaml';
import { decodeDistributedPolicy, encodeDistributedPolicy } from './distribution.ts';
import { PolicyDocument } from './document.ts';
import { foldPolicyText, preparePolicyText, readByEntries } from './policy-text.ts';
import { readNewPolicy } from './read-policy.ts';
import { RecentResults } from './recent-results.ts';
import { redactPolicyText } from './redaction.ts';
import { toStoredText } from './stored-text.ts';

const rule = (name: string): string => `  - { name: ${name}, allow: [ann], sites: [berlin], nodes: [web] } # ${name}\n`;
const RULES = Array.from({ length: 200 }, (_, index) => rule(`r${index}`)).join('');
const APPS = "apps:\n  '*.example.com': { upstream: web.berlin:80, requestHeaders: { X-Key: secret } }\n";

/** Lines that start, continue or end something, so that cutting a text between them can go wrong. */
const LINES = [
  ...['rules:', 'apps:', 'groups: # c', 'admins: [a]', 'other: |', 'other: "', '"', '{', '}', '---', '...', '', '# c'],
  ...['', '  ', '    '].flatMap((indent) =>
    [
      '- a',
      '- b: c',
      '- b: |+',
      '- b: >',
      '- "d',
      '- [e,',
      '- &f g',
      '- *f',
      '-',
      '- - h',
      'i: j',
      'k:',
      'k: |',
      'l: [',
    ]
      .concat(['m"', ']', 'n', '# o', '"p": q', '? r', ': s', '<<: {}', '__proto__: t', ''])
      .map((line) => indent + line),
  ),
];

test('a text that is read entry by entry means what it means as a whole', async () => {
  const [any, valid] = [
    fc.constantFrom(...LINES),
    fc.constantFrom(['rules:', '  - a'], ['rules:', '- a'], ['apps:', '  u: v']),
  ];
  const lines = fc.array(fc.oneof(any, any, valid), { maxLength: 6 });
  let read = 0;
  await fc.assert(
    fc.property(lines, fc.constantFrom('\n', '\r\n'), fc.boolean(), (chosen, lineBreak, isEnded) => {
      const text = chosen.flat().join(lineBreak) + (isEnded ? lineBreak : '');
      const values = readByEntries(text);
      if (values === undefined) return;
      read += 1;
      const whole = new PolicyDocument(text);
      assert.deepEqual([values, []], [whole.plain(), whole.problems]);
    }),
    { seed: 1, numRuns: 4_000 },
  );
  assert.ok(read > 200, `only ${read} texts were read by entries`);
});

test('a text with too many keys in all its entries together is left to the whole parse, which refuses it', () => {
  const entry = `- ${Array.from({ length: 20 }, (_, index) => `k${index}:`).join('\n  ')}\n`;
  const isReadByEntries = (count: number): boolean =>
    preparePolicyText(`rules:\n${entry.repeat(count)}`).next().done !== true;
  assert.deepEqual([6_600, 6_700].map(isReadByEntries), [true, false]);
});

test('any depth of indentation is read', () => {
  assert.ok(readNewPolicy(`rules:\n${' '.repeat(100_000)}${rule('deep')}`).ok);
});

test('policies that are read at the same time cannot grow the cache without bound', () => {
  const results = new RecentResults<number>();
  const keys = Array.from({ length: 1_000 }, (_, index) => String(index).padEnd(10_000, 'x'));
  for (const key of keys) results.get(key, () => 1);
  assert.deepEqual(
    [keys[0], keys.at(-1)].map((key = '') => results.get(key, () => 2)),
    [1, 2],
  );
});

test('a new version parses only its changed entries, whatever is done with it', (t) => {
  assert.ok(readNewPolicy(`${APPS}rules:\n${RULES}`).ok);
  const compose = t.mock.method(Composer.prototype, 'next');
  const text = `${APPS}rules:\n${RULES}${rule('added')}`;
  assert.ok(readNewPolicy(text).ok);
  assert.doesNotMatch(toStoredText(text).yaml, /\*\./);
  assert.doesNotMatch(redactPolicyText(text), /secret/);
  const parsed = compose.mock.calls.map((call) => JSON.stringify(call.arguments)).join();
  assert.deepEqual(new Set(parsed.match(/(?<="source":")(?:r\d+|added)(?=")/g)), new Set(['added']));
});

test('folding keeps the offsets and the needed entries, and unfolding restores the rest', () => {
  const text = `rules:\n${RULES}admins: [ann]\n`;
  const folded = foldPolicyText(text, (_, entry) => JSON.stringify(entry).includes('"r7"'));
  assert.deepEqual(folded.text.match(/(?<=name: )\w+/g), ['r6', 'r7', 'r199']);
  assert.equal(folded.text.indexOf(rule('r7')), text.indexOf(rule('r7')));
  assert.equal(folded.unfold(folded.text.replace(rule('r7'), '')), text.replace(rule('r7'), ''));
  assert.throws(() => folded.unfold(folded.text.replace('xx', 'x')), /would also change other entries/);
});

test('a reader of the distributed form validates only the changed rules', () => {
  const [before, after] = [RULES, RULES.replace('[web] } # r7', '[db] } # r7')].map((rules) => {
    const read = readNewPolicy(`rules:\n${rules}`);
    return (read.ok && decodeDistributedPolicy(encodeDistributedPolicy(read.policy))?.rules) || assert.fail();
  });
  assert.deepEqual(
    after?.filter((each) => before?.includes(each) !== true).map(({ name }) => name),
    ['r7'],
  );
});

test('a rule that was decoded before follows its app to another upstream', () => {
  for (const site of ['berlin', 'tokyo']) {
    const read = readNewPolicy(
      `apps: { a.example.com: web.${site}:80 }\nrules: [{ name: a, allow: [ann], apps: [a.example.com] }]`,
    );
    assert.ok(read.ok);
    assert.deepEqual(decodeDistributedPolicy(encodeDistributedPolicy(read.policy))?.rules[0]?.leaves, [site]);
  }
});
