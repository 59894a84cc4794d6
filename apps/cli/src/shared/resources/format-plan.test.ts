import assert from 'node:assert/strict';
import { test } from 'node:test';
import { resources } from '@xylem/wire/admin';
import { formatPlan } from './format-plan.ts';

test('a plan that removes or disables users says that their Unix accounts will be locked', () => {
  const format = (...changes: object[]): string => formatPlan(resources.ResourcePlan.fromPartial({ changes }));
  const disabled = { action: 'update', kind: 'User', name: 'carol', lines: ['+disabled: true'] };
  assert.match(format(disabled), /made for carol will be locked[^]*xylem audit --user carol /);
  assert.match(format(disabled, { action: 'remove', kind: 'ServiceAccount', name: 'ci' }), /made for 2 removed or/);
  const others = [
    { ...disabled, lines: ['-disabled: true'] },
    { ...disabled, action: 'create' },
    { action: 'remove', kind: 'WorkloadRule', name: 'ci' },
  ];
  assert.doesNotMatch(format(...others), /Unix/);
});
