import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { CloserStack } from './closer-stack.ts';

test('runs closers once in reverse order and waits for asynchronous ones', async () => {
  const closed: string[] = [];
  const closers = new CloserStack();
  closers.push(() => void closed.push('audit log'));
  closers.push(() => nextTick().then(() => void closed.push('recordings')));
  closers.push(() => void closed.push('router'));
  closers.push(() => void closed.push('listener'));
  const closing = closers.close();
  assert.deepEqual(closed, ['listener', 'router']);
  await Promise.all([closing, closers.close()]);
  assert.deepEqual(closed, ['listener', 'router', 'recordings', 'audit log']);
});

test('runs the remaining closers after one fails, and rejects with its error', async () => {
  const closed: string[] = [];
  const closers = new CloserStack();
  closers.push(() => void closed.push('audit log'));
  closers.push(() => Promise.reject(new Error('disk full')));
  await assert.rejects(closers.close(), /disk full/);
  assert.deepEqual(closed, ['audit log']);
});
