import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Player } from './player.ts';
import type { PlayerOptions } from './player.ts';

const EVENTS = [
  [0, 'o', 'a'],
  [1, 'o', 'b\x1b[6n'],
  [2, 'o', 'c'],
  [600, 'o', 'd'],
] as const;

function start(t: TestContext, options: Partial<PlayerOptions> = {}) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  let shown = '';
  const write = async (text: string) => void (shown += text);
  const player = new Player({ speed: 1, idleLimitMs: 2_000, fromSeconds: 0, write, ...options });
  const ended = player.play(EVENTS);
  /** Presses the keys, lets the time pass, and returns all output so far. */
  const after = async (ms: number, keys = ''): Promise<string> => {
    for (const key of keys) player.press(key);
    await nextTurn();
    t.mock.timers.tick(ms);
    await nextTurn();
    return shown;
  };
  return { after, ended };
}

test('output keeps its timing, and long pauses are shortened', async (t) => {
  const { after, ended } = start(t);
  assert.deepEqual(
    [await after(999), await after(1), await after(1_000), await after(1_999)],
    ['a', 'ab', 'abc', 'abc'],
  );
  assert.match(await after(1), /^abcd/);
  await ended;
});

test('keys pause, step, change the speed and quit', async (t) => {
  const { after, ended } = start(t);
  assert.deepEqual([await after(5_000, ' '), await after(0, '.'), await after(500, ' +')], ['a', 'ab', 'abc']);
  assert.match(await after(0, 'q'), /^abc\x1b.*\x1b\[\?25h\r\n$/);
  await ended;
});

test('output before the start position is shown at once', async (t) => {
  const { after, ended } = start(t, { fromSeconds: 2 });
  assert.equal(await after(0), 'abc');
  await after(0, 'q');
  await ended;
});
