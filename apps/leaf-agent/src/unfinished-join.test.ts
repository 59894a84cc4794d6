import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { UNFINISHED_JOIN_FILE } from '@xylem/pki';
import { startTestAgent } from './testing/agent.ts';
import { makeIdentity } from './testing/root.ts';

test('after a rename that was killed, the agent starts under the name in its certificate', async (t) => {
  const identity = await makeIdentity('munich', 'a1');
  t.after(() => identity.remove());
  writeFileSync(join(identity.directory, UNFINISHED_JOIN_FILE), '');
  const { agent, log } = await startTestAgent({ identity, rootPort: 1, changes: { leaf: 'berlin' } });
  await agent.stop();
  assert.equal(log.lines.find(({ event }) => event === 'service.ready')?.instance, 'munich/a1');
});
