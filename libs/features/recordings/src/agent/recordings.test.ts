import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AgentRecordings } from './recordings.ts';

test('the last recordings are kept for users who have few', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const recordings = new AgentRecordings({ tunnels: () => [] });
  for (let count = 0; count < 192; count++) recordings.start({ user: 'alice' }, 'p1');
  assert.throws(() => recordings.start({ user: 'alice' }, 'p1'), /192 are yours; close some/);
  assert.doesNotThrow(() => recordings.start({ user: 'bob' }, 'p1'));
});
