import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Watchers } from './watchers.ts';

test('a watcher is redrawn only if it has missed output', () => {
  const printed: string[] = [];
  const viewer = { send: () => undefined, print: (bytes: Buffer) => printed.push(String(bytes)) !== 3 };
  const watchers = new Watchers({ describe: () => ({}), replay: () => Buffer.from('all'), onChange: () => undefined });
  watchers.add(viewer, 'bob');
  viewer.listener.caughtUp();
  for (const text of ['shown', 'too much', 'missed']) watchers.print(Buffer.from(text));
  viewer.listener.caughtUp();
  viewer.listener.caughtUp();
  assert.deepEqual(printed, ['all', 'shown', 'too much', 'all']);
});
