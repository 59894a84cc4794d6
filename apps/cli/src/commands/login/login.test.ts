import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { STATUS } from '@xylem/client/terminal/exit';
import { runXylem } from '../../testing/run.ts';

test('a first login without a method or a terminal is a usage error that names --device', async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'xylem-login-'));
  t.after(() => rmSync(home, { recursive: true }));
  const { status, err } = await runXylem(['login', '--root', await freeAddress()], { HOME: home });
  assert.equal(status, STATUS.usage, err);
  assert.match(err, /specify either --user NAME or --oidc, or add --device/);
});
