import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';
import { listProductFiles, readConstants } from './constants.ts';
import type { NumericConstant } from './constants.ts';
import { checkLimits } from './limits.ts';

test('every value in docs/reference/limits.md is that of a constant in the code', () => {
  const files = listProductFiles(REPOSITORY);
  const cache = new Map<string, readonly NumericConstant[]>();
  const read = (name: string): readonly NumericConstant[] => {
    const constants = cache.get(name) ?? (files.get(name) ?? []).flatMap((file) => readConstants(REPOSITORY, file));
    cache.set(name, constants);
    return constants;
  };
  const problems = checkLimits(readFileSync(join(REPOSITORY, 'docs/reference/limits.md'), 'utf8'), read);
  assert.equal(problems.length, 0, `see tools/reference/limits.ts for the notation:\n${problems.join('\n')}`);
  assert.ok(cache.size > 100, 'the tables of limits were not found');
});

test('a changed value, a renamed constant and a row without a source are reported', () => {
  const constants = [
    { file: 'a.ts', path: ['RATE', 'burst'], value: 20 },
    { file: 'a.ts', path: ['RATE', 'perSecond'], value: 0.25 },
    { file: 'a.ts', path: ['WAIT_MS'], value: 2_000 },
  ];
  const check = (value: string, comment: string): string =>
    checkLimits(`| Limit | Value | Notes |\n|---|---|---|\n| X | ${value} | ${comment} |`, () => constants).join('\n');
  assert.equal(check('burst 20, then one every 4 s; 1 to 2 s', '<!-- a:RATE a:WAIT_MS ~1 -->'), '');
  assert.equal(check('40 s', '<!-- a:RATE.burst*a:WAIT_MS -->'), '');
  assert.match(check('2 min', '<!-- a:WAIT_MS -->'), /^X: a:WAIT_MS is 2000, but the page says "2 min"/);
  assert.match(check('burst 30, then 15/min', '<!-- a:RATE -->'), /^X: no constant .* "30/);
  assert.match(check('2 s', '<!-- a:PAUSE_MS -->'), /a:PAUSE_MS does not exist/);
  assert.match(check('2 s', ''), /no constant/);
});
