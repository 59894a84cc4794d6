import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { expandHome } from './home.ts';
import { readTextFile } from './read-text.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-read-text-'));
after(() => rmSync(directory, { recursive: true }));

test('a file is decoded by its BOM, and an error names the file and the cause', () => {
  const file = join(directory, 'text');
  writeFileSync(file, '\uFEFFGerät', 'utf16le');
  assert.equal(readTextFile(file), 'Gerät');
  writeFileSync(file, 'Gerät', 'latin1');
  assert.throws(() => readTextFile(file), {
    message: `${file} cannot be read: it is not UTF-8 text; save it as UTF-8`,
  });
  assert.throws(() => readTextFile(join(directory, 'missing')), { code: 'ENOENT', reason: 'no such file' });
  assert.throws(() => readTextFile(directory), { reason: 'it is a directory' });
});

test('the size limit is inclusive, and holds for huge files and endless pipes', (context) => {
  const file = join(directory, 'large');
  writeFileSync(file, 'x'.repeat(1_024));
  assert.equal(readTextFile(file, 1_024).length, 1_024);
  truncateSync(file, 8 * 2 ** 30);
  assert.throws(() => readTextFile(file), /larger than 1 MiB/);
  const pipe = join(directory, 'pipe');
  execFileSync('mkfifo', [pipe]);
  const writer = spawn('sh', ['-c', 'exec yes > "$0"', pipe], { stdio: 'ignore' });
  context.after(() => writer.kill());
  assert.throws(() => readTextFile(pipe, 1_024), /larger than 1 KiB/);
});

test('only a leading ~ that is a whole path segment is the home directory', () => {
  assert.equal(expandHome('~'), homedir());
  assert.equal(expandHome('~/data'), join(homedir(), 'data'));
  for (const path of ['~data', './~', 'a/~/b', '']) assert.equal(expandHome(path), path);
});
