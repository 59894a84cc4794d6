import assert from 'node:assert/strict';
import { test } from 'node:test';
import { reportDescriptorLimit } from './descriptors.ts';

test('a limit below the demand is a warning only if a small deployment can reach it', () => {
  const report = (limit: number): string[] => {
    const levels: string[] = [];
    const log = { info: () => void levels.push('info'), warn: () => void levels.push('warn') };
    reportDescriptorLimit(log, limit, { count: 60_000, cause: '30000 connections' });
    return levels;
  };
  assert.deepEqual([1_024, 4_096, 20_000, 65_536].map(report), [['warn'], ['info'], ['info'], []]);
});
