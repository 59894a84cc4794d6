import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readCanonicalPolicy, readPolicy } from '@xylem/policy';
import { SiteLabelReader } from '../policy/site-labels.ts';
import { encodePolicyParts } from '../policy/temporary-rules.ts';
import { buildLabelUpdates } from './label-updates.ts';

test('a label change sends only the changed sites, and a full list is sent in parts', () => {
  const record = (leaf: string, label: string): string => JSON.stringify({ leaf, labels: [label], nodes: [] });
  let records = Array.from({ length: 10_000 }, (_, index) => record(`site${index}`, 'env=prod'));
  const problems: string[] = [];
  const reader = new SiteLabelReader({ under: () => records }, (detail) => problems.push(detail));
  const before = reader.read();
  const parts = buildLabelUpdates(undefined, before, 1n);
  assert.deepEqual(
    parts.map(({ replace, more }) => [replace, more]),
    [
      [true, true],
      [true, false],
    ],
  );
  assert.equal(parts.flatMap(({ sites }) => sites).length, 10_000);
  records = [record('site1', 'env=dev'), ...records.slice(2)];
  assert.deepEqual(
    buildLabelUpdates(before, reader.read(), 2n).flatMap(({ sites }) => sites),
    [
      { leaf: 'site1', labels: ['env=dev'], nodes: [] },
      { leaf: 'site0', labels: [], nodes: [] },
    ],
  );
  records = [...records, 'not a record'];
  assert.equal(buildLabelUpdates(before, reader.read(), 3n)[0]?.unreadable, true);
  assert.equal(problems.length, 1);
});

test('A71: a root proxy without labels gets deny rules in place of restricting label rules, and no others', () => {
  const kinds = [
    'allow: [a]',
    'allow: [a], until: 2100-01-01T00:00Z',
    'deny: [a]',
    'record: [a]',
    'seal: [a]',
    'allow: [a], mfa: 5m',
  ];
  const read = readPolicy(
    `rules: [${kinds.map((kind, index) => `{ name: r${index}, ${kind}, labels: { env: prod } }`).join()}]`,
  );
  assert.ok(read.ok);
  const { canonical, temporaryRules, labelRules } = encodePolicyParts(read.policy);
  const fallbacks = readCanonicalPolicy(canonical)?.rules.map(
    ({ name, effect, leaves }) => `${name} ${effect} ${leaves.join()}`,
  );
  assert.deepEqual(fallbacks, ['r2 deny *', 'r3 deny *', 'r4 deny *', 'r5 deny *']);
  assert.doesNotMatch(canonical, /labels/);
  assert.equal(temporaryRules, '');
  assert.deepEqual(readCanonicalPolicy(labelRules)?.rules, read.policy.rules);
});
