import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { MemberMonitor } from './member-monitor.ts';

test('a member is reported from its second failure until it responds again', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  let failing = '127.0.0.1:2';
  const monitor = new MemberMonitor(['127.0.0.1:1', failing], async (member) => assert.notEqual(member, failing));
  const probe = async () => {
    t.mock.timers.tick(15_000);
    await setImmediate();
    return monitor.listFailed();
  };
  assert.deepEqual([await probe(), await probe()], [[], [failing]]);
  failing = '';
  assert.deepEqual(await probe(), []);
});
