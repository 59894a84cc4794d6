import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';

/** A new machine builds the base images first. */
const LIMIT = { timeout: 1_700_000 };

test('docker-compose.yml starts, forwards connections and upgrades under load', LIMIT, () => {
  const check = join(import.meta.dirname, 'compose-check.ts');
  const { status, stdout, stderr } = spawnSync(process.execPath, [check], { encoding: 'utf8', ...LIMIT });
  assert.equal(status, 0, `${stdout}${stderr}`);
});
