import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { REPOSITORY } from '@xylem/harness';

const SMALL = ['--rounds', '1', '--rest', '0', '--mib', '1', '--only', 'xylem,relay,xylem-forward'];
const directory = mkdtempSync(join(tmpdir(), 'xylem-bench-'));
after(() => rmSync(directory, { recursive: true, force: true }));

test('the throughput benchmark compares Xylem with two plain relays and saves every sample', async () => {
  const args = [join(REPOSITORY, 'apps/bench/src/main.ts'), 'throughput', ...SMALL, '--results', directory];
  const { stdout, stderr, code } = await promisify(execFile)(process.execPath, args).catch((error) => error);
  assert.match(stdout, /^\| +\| xylem +\| relay +\|$/m);
  assert.match(stdout, /^\| MB\/s, 1 connection up, after idle +\| [\d.]+ +\| [\d.]+ +\|$/m);
  assert.match(stdout, /^## Through a client\n\n\| +\| xylem-forward +\|$/m);
  // On a busy host, the only correct failure is the refusal to save.
  if (code !== undefined) return assert.match(stderr, /^throughput was not saved: [\d.]+ % of its CPU time was steal/m);
  const result: unknown = JSON.parse(readFileSync(join(directory, 'throughput.json'), 'utf8'));
  assert.ok(typeof result === 'object' && result !== null && 'tables' in result);
});
