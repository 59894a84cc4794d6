import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findOriginalPort } from './ruleset.ts';

test('finds the port of an element that is listed twice, and never chooses between two ports', () => {
  const find = (...ports) =>
    findOriginalPort(ports.map((port) => `127.88.0.5 . 40000 . ${port} expires 9s`).join(), '127.88.0.5', 40_000);
  assert.deepEqual([find(80), find(80, 80), find(80, 81), find()], [80, 80, undefined, undefined]);
});
