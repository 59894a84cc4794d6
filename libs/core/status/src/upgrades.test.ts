import assert from 'node:assert/strict';
import { test } from 'node:test';
import { upgrade } from '@xylem/wire/upgrade';
import { summarizeUpgrades } from './upgrades.ts';

test('counts versions, newest first, and lists failed machines before the others', () => {
  const { agents } = upgrade.DescribeAgentsResponse.fromPartial({
    agents: [
      { agent: 'a/a', version: '0.10.0', status: { phase: 'upgraded' } },
      { agent: 'b/b', version: '0.9.0', status: {} },
      { agent: 'c/c', version: '0.2.0' },
      { agent: 'd/d', version: '0.10.0-rc.1', status: { phase: 'downloading', detail: '40%' } },
      { agent: 'e/e', version: '0.9.0', status: { phase: 'rolled-back', detail: 'did not connect' } },
    ],
  });
  const { versions, machines } = summarizeUpgrades(agents, '0.9.0');
  assert.equal(versions.join(' '), '0.10.0,1 0.10.0-rc.1,1 0.9.0,2 0.2.0,1');
  assert.deepEqual(
    machines.map(({ leaf, state }) => `${leaf} ${state}`),
    ['e failed', 'd upgrading', 'b behind', 'c manual', 'a current'],
  );
});
