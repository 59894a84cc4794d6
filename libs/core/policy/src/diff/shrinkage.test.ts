import assert from 'node:assert/strict';
import { test } from 'node:test';
import { measurePolicyShrinkage } from './shrinkage.ts';

const rules = (...names: string[]): string =>
  `rules:\n${names.map((name) => `  - { name: ${name}, allow: [alice], sites: [berlin], nodes: ['web:22'] }\n`).join('')}`;
const APP = 'apps:\n  wiki.example.com: { upstream: web.berlin:80, exclusive: true }\n';

for (const [name, before, after, expected] of [
  ['removed rules count', rules('a', 'b', 'c'), rules('a'), 2],
  ['an app counts once, although a rule is derived from it', rules('a') + APP, rules('a'), 1],
  ['renamed rules do not count', rules('a', 'b'), rules('c', 'd'), 0],
  ['a longer policy does not count', rules('a'), rules('a', 'b'), 0],
  ['denying everything on purpose does not count', rules('a', 'b'), 'rules: []', 0],
  ['an invalid text does not count', rules('a', 'b'), 'rules: [', 0],
] as const)
  test(`in the shrinkage of a policy, ${name}`, () => assert.equal(measurePolicyShrinkage(before, after), expected));
