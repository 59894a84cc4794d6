import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { COMPARISON_PAGE, describeBothAgents, renderTables } from './comparison.ts';

const page = readFileSync(COMPARISON_PAGE, 'utf8');

test('on the first seed the naive agent gets stuck and the greedy one converges, as the page shows', () => {
  const output = describeBothAgents(1);
  assert.match(output, /naive agent: .*stuck.*\n.*greedy agent: .*converged/);
  assert.ok(page.includes(output), `the page should show:\n${output}`);
});

test('the tables on the page are current', () => {
  const tables = renderTables();
  for (const table of tables) assert.ok(page.includes(`\n${table}\n\n`), `run npm run sim -- --compare:\n${table}`);
  assert.match(tables.join('\n'), /^\| greedy \| 0 of \d+ \| 0 of \d+ \|/m);
});
