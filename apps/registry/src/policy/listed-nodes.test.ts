import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isOfferedByOlderAgent } from './listed-nodes.ts';

test('an agent that reports no address is of an older release', () => {
  const entry = (name: string, inUse: string) => {
    const root = { configured: inUse, inUse, known: [], learns: false, acceptedPort: 7200 };
    return JSON.stringify({ leaf: 'berlin', nodes: [{ name }], root });
  };
  const mirror = { under: () => [entry('old', ''), entry('new', 'root.example:7200')] };
  const older = ['old', 'new', 'missing'].filter((node) => isOfferedByOlderAgent(mirror, { leaf: 'berlin', node }));
  assert.deepEqual(older, ['old']);
});
