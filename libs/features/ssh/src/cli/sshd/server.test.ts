// @test-starts: systemctl and service
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { reloadSshd } from './server.ts';

test('reloads sshd on a machine without systemd', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-service-'));
  const path = process.env['PATH'];
  t.after(() => {
    process.env['PATH'] = path;
    rmSync(directory, { recursive: true, force: true });
  });
  process.env['PATH'] = directory;
  assert.equal(await reloadSshd(), false);
  writeFileSync(join(directory, 'service'), `#!/bin/sh\necho "$*" >> ${directory}/asked\n`, { mode: 0o755 });
  assert.equal(await reloadSshd(), true);
  assert.equal(readFileSync(join(directory, 'asked'), 'utf8'), 'ssh reload\n');
});
