// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { PassThrough, Writable } from 'node:stream';
import { test } from 'node:test';

test('A51: the user with the most stalled SSH connections loses the oldest, and other users lose none', async (t) => {
  // This is enough memory for three connections.
  t.mock.method(process, 'constrainedMemory', () => 48 * 1_048_576);
  const { closeWhenStalled } = await import('./stalled.ts');
  const ended: string[] = [];
  const open = async (user: string, name: string): Promise<void> => {
    const node = new PassThrough();
    closeWhenStalled(node, user, () => ended.push(name));
    const paused = new Promise((resolve) => node.once('pause', resolve));
    node.pipe(new Writable({ write: () => undefined }));
    node.write(Buffer.alloc(1_048_576));
    await paused;
  };
  await open('alice', 'of alice');
  for (const name of ['first', 'second', 'third', 'fourth']) await open('mallory', name);
  assert.deepEqual(ended, ['first', 'second']);
});
