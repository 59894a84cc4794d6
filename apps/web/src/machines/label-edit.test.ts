import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffLabels, listConflicts } from './label-edit.ts';

test('sends only the edited keys', () => {
  assert.deepEqual(diffLabels(['a=1', 'b=1', 'c=1'], ['a=1', 'b=2', 'd=1']), { set: ['b=2', 'd=1'], remove: ['c'] });
});

test('only different changes to the same key conflict', () => {
  for (const [after, now, expected] of [
    [['a=2'], ['a=1', 'b=1'], []],
    [['a=1', 'b=1'], ['a=3'], []],
    [['a=2'], ['a=2'], []],
    [['a=2'], ['a=3'], ['set a=3']],
    [['a=2'], [], ['removed a']],
    [[], ['a=3'], ['set a=3']],
    [['a=1', 'b=1'], ['a=1', 'b=2'], ['set b=2']],
  ])
    assert.deepEqual(listConflicts(['a=1'], after, now), expected);
});
