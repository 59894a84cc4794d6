import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { findObstacle, runModel } from './isolation.ts';

const timeout = 1_700_000;

describe('no machine gets stuck in a random life', { skip: findObstacle(), concurrency: true, timeout }, () => {
  for (const seed of ['1', '2', '3'])
    test(`seed ${seed}`, { timeout }, async (t) => assert.match(await runModel(t.signal, '--seed', seed), /^0 /));
});
