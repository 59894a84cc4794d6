import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { RootAddresses } from '@xylem/net';
import { AddressFinder } from './address-finder.ts';

test('learned addresses are reported as saved only if the directory outlasts a reboot', () => {
  const known = ['old.test:7200', 'new.test:443'];
  const addresses = { configured: known[0], inUse: known[1], known, learn: () => false, save: () => true };
  for (const isVolatile of [false, true]) {
    const finder = new AddressFinder({ addresses, isVolatile });
    finder.learn({});
    assert.deepEqual(finder.report.known, isVolatile ? ['old.test:7200'] : known);
  }
});

const BOTH = { revision: 1, current: ['a:1', 'b:1'], earlier: [] };
const MOVED = { revision: 2, current: ['b:1'], earlier: ['a:1'] };

/** Returns an agent that is configured for a:1, and what it does in each second. */
function createFinder(t: TestContext, answering: readonly string[]) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  t.mock.method(Math, 'random', () => 0);
  const addresses = new RootAddresses('/nonexistent', 'a:1');
  const state = { second: 0, events: [], savedInUse: '' };
  const note = (event: string) => state.events.push(`${state.second}s ${event}`);
  addresses.save = () => Boolean((state.savedInUse = addresses.inUse));
  const probe = async (address: string) => {
    note(address);
    if (!answering.includes(address)) throw new Error('unreachable');
  };
  const finder = new AddressFinder({ addresses, probe, log: { warn: () => note('switched') }, isVolatile: false });
  finder.learn(BOTH);
  finder.onChanged = () => note('reported');
  t.after(() => finder.close());
  const steps = {
    fail: () => finder.dialled('a:1', false),
    work: () => finder.dialled('a:1', true),
    move: () => finder.learn(MOVED),
    restore: () => addresses.learn(MOVED),
    close: () => finder.close(),
    '.': () => {
      state.second += 1;
      t.mock.timers.tick(1_000);
    },
  };
  return { finder, state, steps };
}

// A dot is one second. Probes are answered at each space.
for (const [name, answering, script, events] of [
  ['probes nothing while its address works', [], '. work . .', ''],
  ['resumes a move that it learned before a restart', ['a:1'], 'restore work .', '1s b:1'],
  ['backs off while no address works', [], 'fail . fail . . . . . .', '1s b:1, 3s b:1, 7s b:1'],
  ['starts its backoff again for a new failure', [], 'fail . work fail . . .', '1s b:1, 2s b:1, 4s b:1'],
  ['stays with a server that has only restarted', ['a:1', 'b:1'], 'fail . . . .', '1s b:1, 1s a:1'],
  [
    'leaves a dead address, and later tries it again',
    ['b:1'],
    'fail . .',
    '1s b:1, 1s a:1, 1s switched, 1s reported, 2s a:1',
  ],
  ['follows a move for good', ['a:1', 'b:1'], 'move . fail . . .', '0s reported, 1s b:1, 1s switched, 1s reported'],
  ['does not follow a move to a dead address', ['a:1'], 'move . move . .', '0s reported, 1s b:1, 3s b:1'],
  ['ignores an answer after it was closed', ['b:1'], 'move .+close . . .', '0s reported, 1s b:1'],
] as const) {
  test(`an agent ${name}`, async (t) => {
    const { finder, state, steps } = createFinder(t, answering);
    for (const group of script.split(' ')) {
      for (const step of group.split('+')) steps[step]();
      await settle();
    }
    assert.equal(state.events.join(', '), events);
    const inUse = events.includes('switched') ? 'b:1' : 'a:1';
    assert.deepEqual([finder.report.inUse, state.savedInUse, finder.report.learns], [inUse, inUse, true]);
  });
}
