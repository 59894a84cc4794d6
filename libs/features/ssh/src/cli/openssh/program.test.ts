import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { withoutGeneratedConfig } from './program.ts';

test('ssh gets /bin/sh only in place of a shell that runs no commands', (t) => {
  const bin = mkdtempSync(join(tmpdir(), 'xylem-shells-'));
  t.after(() => rmSync(bin, { recursive: true }));
  const create = (name: string): string => {
    writeFileSync(join(bin, name), '');
    return join(bin, name);
  };
  for (const SHELL of [undefined, ...['fish', 'rbash'].map(create)])
    assert.equal(withoutGeneratedConfig({ SHELL })['SHELL'], SHELL);
  for (const SHELL of ['', join(bin, 'missing'), ...['nologin', 'false', 'true', 'git-shell'].map(create)])
    assert.equal(withoutGeneratedConfig({ SHELL })['SHELL'], process.platform === 'win32' ? SHELL : '/bin/sh');
});
