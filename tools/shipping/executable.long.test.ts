import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';
import { temporaryExecutable } from './executable.ts';

const empty = mkdtempSync(join(tmpdir(), 'xylem-executable-'));
after(() => rmSync(empty, { recursive: true, force: true }));

test('the executable provides every command and service, even in an empty directory and with an empty PATH', async () => {
  const file = process.env['SHIPPED_XYLEM'] ?? (await temporaryExecutable(REPOSITORY));
  const xylem = (...args: readonly string[]): { readonly status: number | null; readonly text: string } => {
    const { status, stdout, stderr } = spawnSync(file, args, { cwd: empty, env: { PATH: '' }, encoding: 'utf8' });
    return { status, text: stdout + stderr };
  };
  const { version } = JSON.parse(readFileSync(join(REPOSITORY, 'package.json'), 'utf8')) as {
    readonly version: string;
  };
  assert.deepEqual(xylem('--version'), { status: 0, text: `${version}\n` });
  assert.match(xylem('--help').text, /^Usage: xylem/);
  assert.match(xylem('licenses').text, /Apache License.*^ssh2 \d/ms);
  for (const service of ['registry', 'root-proxy', 'leaf-agent']) {
    const { status, text } = xylem(service, '--help');
    assert.equal(status, 0, text);
    assert.match(text, new RegExp(`^xylem ${service} ${version}: `));
  }
});
