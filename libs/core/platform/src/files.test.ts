import assert from 'node:assert/strict';
import { mkdtempDisposableSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { replaceFile, syncDirectory, writeFileDurably } from './files.ts';
import { fakeSystem } from './testing/fake-system.ts';

/** Returns a rename function that fails once with each code and then succeeds. */
function failingWith(codes: string[]): () => void {
  return () => {
    const code = codes.shift();
    if (code !== undefined) throw Object.assign(new Error(code), { code });
  };
}

test('replaceFile waits for a file that is in use, only on Windows', () => {
  const codes = ['EPERM', 'EBUSY'];
  replaceFile('a', 'b', fakeSystem('win32'), failingWith(codes));
  assert.deepEqual(codes, []);
  assert.throws(() => replaceFile('a', 'b', fakeSystem('win32'), failingWith(['ENOENT'])), /ENOENT/);
  assert.throws(() => replaceFile('a', 'b', fakeSystem('darwin'), failingWith(['EPERM'])), /EPERM/);
});

test('writeFileDurably applies its mode, whatever files are already there', () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-files-'));
  const path = join(directory.path, 'secret');
  for (const each of [path, `${path}.new`]) writeFileSync(each, '', { mode: 0o644 });
  writeFileDurably(path, 'secret', 0o600);
  assert.equal(statSync(path).mode & 0o777, 0o600);
});

test('syncDirectory does not open the directory on Windows', () => {
  syncDirectory('/missing', fakeSystem('win32'));
  assert.throws(() => syncDirectory('/missing', fakeSystem('darwin')), /ENOENT/);
});
