// @test-alone: it overwrites browser globals, and expects `changeCount` to start at 0.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import type { BatchIndex } from '@xylem/ssh/proxy/files/messages';
import { changeCount } from '../changes.ts';

Object.assign(globalThis, { location: new URL('https://localhost/'), window: new EventTarget() });
Object.defineProperty(globalThis, 'localStorage', { value: { getItem: () => null } });
const { startUploads, uploads } = await import('./uploads.ts');

test('batches shrink until a slow node answers them in time, and grow again', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const answered: number[] = [];
  t.mock.method(globalThis, 'fetch', async (_url: string, { body }: { body: Blob }) => {
    const { entries } = JSON.parse(await body.text()) as BatchIndex;
    const isSlow = (uploads.value?.done ?? 0) < 100;
    if (isSlow && entries.length > 20) throw new DOMException('timed out', 'TimeoutError');
    answered.push(entries.length);
    return Response.json({ failures: entries.map(() => null) });
  });
  const chosen = Array.from({ length: 2_000 }, (_, index) => ({ file: new File([], ''), name: `${index}` }));
  startUploads(chosen, { address: 'web.berlin:22', folder: '/srv' }, false);
  while (changeCount.value === 0) {
    await settle();
    t.mock.timers.runAll();
  }
  assert.deepEqual([uploads.value?.done, Math.max(...answered)], [chosen.length, 250]);
});
