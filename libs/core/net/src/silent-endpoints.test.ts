import assert from 'node:assert/strict';
import { test } from 'node:test';
import { raceConnections } from './race-connections.ts';
import { SilentEndpoints } from './silent-endpoints.ts';

test('a race remembers the candidate that was silent, but not one that refused', async () => {
  const memory = new SilentEndpoints<string>(String);
  const tried: string[] = [];
  const open = async (name: string): Promise<{ destroy: () => void }> => {
    tried.push(name);
    if (name === 'refusing') throw new Error('refused');
    return name === 'frozen' ? new Promise(() => undefined) : { destroy: () => undefined };
  };
  await raceConnections(['frozen', 'refusing', 'healthy'], 1, open, undefined, memory);
  await raceConnections(['frozen', 'refusing', 'healthy'], 60_000, open, undefined, memory);
  assert.deepEqual(tried, ['frozen', 'refusing', 'healthy', 'refusing', 'healthy']);
});

test('a silent endpoint regains its place when it responds, or after a minute', (t) => {
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  const memory = new SilentEndpoints<string>(String);
  memory.markSilent('a');
  memory.markSilent('b');
  assert.deepEqual(memory.order(['a', 'b', 'c']), ['c', 'a', 'b']);
  memory.markResponsive('b');
  assert.deepEqual(memory.order(['a', 'b', 'c']), ['b', 'c', 'a']);
  nowMs = 60_000;
  assert.deepEqual(memory.order(['a', 'b', 'c']), ['a', 'b', 'c']);
});
