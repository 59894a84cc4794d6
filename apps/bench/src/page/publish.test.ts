import assert from 'node:assert/strict';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { REPOSITORY } from '@xylem/harness';
import { Report, saveResult } from '../report.ts';
import { compareRows, listLosses } from './comparisons.ts';
import { renderPage, renderResult } from './performance-page.ts';
import { publishResults, renderPublishedFiles } from './publish.ts';

const TABLE = 'Published port';

test('the performance page, its chart and the README table match the saved results', () => {
  for (const [path, text] of Object.entries(renderPublishedFiles())) {
    assert.equal(readFileSync(join(REPOSITORY, path), 'utf8'), text, `${path} is stale; run: npm run bench -- report`);
  }
});

test('losses are counted against the best other tunnel, without ties and baselines', () => {
  const rows = {
    'MB/s, up': { xylem: [90, 300, 100], wstunnel: [200], frp: [50], relay: [900] },
    'MB/s, down': { xylem: [100], wstunnel: [90], frp: [120] },
    'MB/s, both': { xylem: [100], wstunnel: [104] },
    'ms per dial, warm': { xylem: [3], wstunnel: [1], frp: [2] },
    'CPU ms per connection': { xylem: [1], wstunnel: [2], relay: [0.5] },
  };
  const result = { ...new Report('throughput', []).result, tables: { [TABLE]: rows } };
  assert.deepEqual(listLosses(compareRows([result], TABLE)), [
    ['MB/s', '2 of 3', 'up', '100', '200 (wstunnel)'],
    ['ms per dial', '1 of 1', 'warm', '3', '1 (wstunnel)'],
  ]);
});

test('paths are sorted by their gap, after those that failed, and the page shows the worst of each setting', () => {
  const level = Array.from({ length: 9 }, (_, index) => [`level ${index}`, { Xylem: [100 - index], ssh: [100] }]);
  const tables = {
    '40 ms': {
      ...Object.fromEntries(level),
      slow: { Xylem: [900, 300, 200], scp: [100] },
      endless: { 'Xylem, stopped': [25_000], tar: [1_000] },
      broken: { 'Xylem, failed': [25_000], tar: [1_000] },
    },
    '0 ms': { slow: { Xylem: [50], scp: [10] }, alone: { Xylem: [7] } },
  };
  const result = { ...new Report('paths', []).result, about: ['The method of paths.'], tables };
  const listRows = (text: string): readonly string[] =>
    text.replaceAll(/ +/g, ' ').match(/^\| [a-z].* \| \d+ ms \|.*/gm) ?? [];
  assert.deepEqual(listRows(renderResult(result)).slice(0, 6), [
    '| broken | 40 ms | | failed | 1000 | tar |',
    '| alone | 0 ms | | 7 | failed | |',
    '| endless | 40 ms | over 25 | over 25000 | 1000 | tar |',
    '| slow | 0 ms | 5 | 50 | 10 | scp |',
    '| slow | 40 ms | 3 | 300 | 100 | scp |',
    '| level 0 | 40 ms | 1 | 100 | 100 | ssh |',
  ]);
  assert.deepEqual(listRows(renderPage([result])), listRows(renderResult(result)).slice(0, 8));
  assert.match(renderPage([result]), /^- `npm run bench -- paths`: The method of paths\./m);
  assert.doesNotMatch(renderPage([]), /slowest paths/);
});

test('a report keeps the results that were not run again, and ignores those in an older format', (context) => {
  const root = mkdtempSync(join(tmpdir(), 'xylem-report-'));
  context.after(() => rmSync(root, { recursive: true }));
  context.mock.method(console, 'error', () => undefined);
  for (const path of ['README.md', 'apps/bench/results']) {
    cpSync(join(REPOSITORY, path), join(root, path), { recursive: true });
  }
  for (const path of ['docs/reference', 'docs/pictures']) mkdirSync(join(root, path), { recursive: true });
  const latency = new Report('latency', []);
  latency.record(TABLE, 'ms per dial, after idle, p50', 'xylem', 123);
  latency.record(TABLE, 'ms per dial, after idle, p50', 'frp', 456);
  latency.record('Through a client', 'ms per dial, after idle, p50', 'xylem-forward', 9);
  latency.record('Through a client', 'ms per dial, after idle, p50', 'frp-stcp', 3);
  latency.version('wstunnel', undefined);
  saveResult(join(root, 'new'), latency.result);
  writeFileSync(join(root, 'new', 'start.json'), JSON.stringify({ bench: 'start', tables: { Old: {} } }));

  publishResults(join(root, 'new'), root);

  const page = readFileSync(join(root, 'docs/reference/performance.md'), 'utf8');
  assert.match(page, /^\| ms per dial, after idle, p50 +\| 123 .*\| 456 /m);
  assert.match(page, /^\| ms per dial, after idle, p50 +\| 9 .*\| 3 /m);
  const readme = readFileSync(join(root, 'README.md'), 'utf8');
  assert.match(readme, /^\| Open a connection .*\| 9 ms +\| 3 ms \(frp stcp\) +\| behind /m);
  assert.match(readme, /^\| Load a page .*\| \d+ ms +\| \d+ ms \(nginx/m);
  assert.match(page, /not installed: wstunnel\./);
  assert.match(page, /^## Startup time$/m);
  assert.doesNotMatch(page, /\bOld$/m);
});
