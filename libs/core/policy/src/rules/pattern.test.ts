import assert from 'node:assert/strict';
import { test } from 'node:test';
import { matchesPattern } from './pattern.ts';

test('a pattern matches whole names, and ? is a wildcard only on request', () => {
  for (const [pattern, name, expected, anyCharacter] of [
    ['web', 'old-web', false],
    ['web', 'web-1', false],
    ['*web', 'old-web', true],
    ['w?b', 'web', false],
    ['w?b', 'web', true, '?'],
  ] as const)
    assert.equal(matchesPattern(pattern, name, anyCharacter), expected, `${pattern} ${name}`);
});
