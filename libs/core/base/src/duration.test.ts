import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseDuration } from './duration.ts';

test('durations are parsed in Go, systemd and spelled-out forms', () => {
  const cases = {
    '0': 0,
    '0s': 0,
    '500ms': 500,
    '90s': 90_000,
    '15m': 900_000,
    '15 min': 900_000,
    '12h': 43_200_000,
    '12H': 43_200_000,
    '1h30m': 5_400_000,
    '1h 30m': 5_400_000,
    '1.5h': 5_400_000,
    '7d': 604_800_000,
    ' 2 weeks ': 1_209_600_000,
  };
  for (const [text, ms] of Object.entries(cases)) assert.equal(parseDuration(text), ms, text);
});

test('a duration without a unit, with an unknown unit or out of range is rejected', () => {
  for (const text of ['', '12', 'h', '1h30', '-1h', '1y', '1month', '1,5h', '1e3s', '0.1ms', `${'9'.repeat(20)}d`])
    assert.equal(parseDuration(text), undefined, text);
});
