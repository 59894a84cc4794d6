import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { readResourceFiles, writeResourceFiles } from './files.ts';

function createDirectory(t: TestContext, files: Readonly<Record<string, string | Buffer>>): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-files-'));
  t.after(() => rmSync(directory, { recursive: true }));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
  return directory;
}

test('reads the YAML and JSON files of a tree once each, and skips hidden and other files', (t) => {
  const directory = createDirectory(t, {
    'b.YML': Buffer.from('\ufeffkind: b', 'utf16le'),
    'a.yaml': 'a',
    'team/c.json': 'c',
    'README.md': 'no',
    'a.yaml~': 'no',
    '.github/workflows/ci.yml': 'no',
  });
  symlinkSync(directory, join(directory, 'team', 'loop'));
  const files = readResourceFiles([directory, join(directory, 'a.yaml')]);
  assert.deepEqual(
    files.map(({ path, text }) => `${relative(directory, path)} ${text}`),
    ['a.yaml a', 'b.YML kind: b', 'team/c.json c'],
  );
});

test('fails on a missing path or a broken link instead of leaving resources out', (t) => {
  const directory = createDirectory(t, { 'a.yaml': 'a' });
  assert.throws(
    () => readResourceFiles([join(directory, 'typo')]),
    /cannot read \S*typo: no such file or directory; check the path$/,
  );
  symlinkSync('nowhere', join(directory, 'users.yaml'));
  assert.throws(() => readResourceFiles([directory]), /cannot read .*users\.yaml/);
  symlinkSync('nowhere', join(directory, 'team'));
  assert.throws(() => readResourceFiles([directory]), /cannot read \S*team: no such file/);
});

test('exports only into a directory without resource files, and only under plain names', (t) => {
  const directory = createDirectory(t, { 'README.md': 'kept' });
  assert.throws(() => writeResourceFiles(directory, [{ path: '../a.yaml', text: '' }]), /invalid file name/);
  writeResourceFiles(directory, [{ path: 'users.yaml', text: 'first' }]);
  assert.throws(() => writeResourceFiles(directory, [{ path: 'users.yaml', text: 'second' }]), /already contains/);
  assert.equal(readFileSync(join(directory, 'users.yaml'), 'utf8'), 'first');
  assert.equal(statSync(join(directory, 'users.yaml')).mode & 0o777, 0o600);
});
