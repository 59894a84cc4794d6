import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explainMachine, findUnserved } from './address-usage.ts';

const machine = (inUse: string, ...others: string[]) => ({
  absentMs: 0n,
  root: { inUse, known: [inUse, ...others], learns: true },
});

test('an announced port is reported if it leads to this server and is closed', () => {
  for (const [root, agents, open, expected] of [
    ['new:7200', [], [7200], ['new:443']],
    ['new:7200', [], [7200, 443], []],
    ['new:443', [], [], []],
    ['old:7200', [machine('old:7200', 'new:443')], [7200], []],
    ['192.0.2.1:7200', [machine('old:7200', 'new:443')], [7200], ['new:443']],
  ])
    assert.deepEqual(findUnserved({ root, current: [root, 'new:443'], agents }, open), expected, root);
});

test("a machine's disk is not blamed for a port that the server has not opened", () => {
  const current = ['new:7200', 'new:443'];
  assert.match(explainMachine(machine('old:7200', 'new:443'), current), /the server must listen on port 443/);
  assert.match(explainMachine(machine('new:7200'), current), /has not saved new:443 yet/);
});
