import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createTurns } from './pacer.ts';

test('callers that arrive together go on in order, and other work runs between them', async () => {
  const [awaitTurn, log] = [createTurns(), []];
  const call = async (name) => {
    await awaitTurn();
    log.push(name);
    setImmediate(() => log.push('other work'));
  };
  await Promise.all(['a', 'b', 'c'].map(call));
  assert.deepEqual(log, ['a', 'other work', 'b', 'other work', 'c']);
});
