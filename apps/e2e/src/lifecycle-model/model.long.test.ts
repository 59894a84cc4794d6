/** The short run of the lifecycle model. See "No stuck state" in docs/internals/guarantees.md. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findObstacle, runModel } from './isolation.ts';

test('the user gets into every machine, and nothing withdrawn returns', { skip: findObstacle() }, async (t) => {
  assert.match(await runModel(t.signal, '--opening', 'short'), /^0 /);
});
