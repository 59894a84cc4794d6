import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startPingedRoute } from './pinged-route.ts';

test('xylem ping names a slow relay between two root proxies', async (t) => {
  const { peers, findSlowest } = await startPingedRoute(t, { tunnelsPerAgent: 1 });
  assert.equal(await findSlowest(peers, 'echo'), 'root proxy p1 -> root proxy p2');
});
