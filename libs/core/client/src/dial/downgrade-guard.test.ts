import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { DowngradeGuard } from './downgrade-guard.ts';

test('checks are dropped from memory after a minute, whichever target is dialled next', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-guard-'));
  t.after(() => rmSync(directory, { recursive: true }));
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const guard = new DowngradeGuard({ identityDir: directory }, () => undefined);
  for (let port = 1; port <= 100; port += 1, now += 1_000) await guard.allow({ leaf: 'berlin', node: 'db', port });
  assert.equal(guard.size, 61);
  now += 60_000;
  await guard.allow({ leaf: 'berlin', node: 'db', port: 100 });
  assert.equal(guard.size, 1);
});
