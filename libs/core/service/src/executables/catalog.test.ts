import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { gzipSync } from 'node:zlib';
import { fakeExecutable } from '@xylem/testkit';
import { ExecutableCatalog, selectExecutables } from './catalog.ts';
import { EXECUTABLE_PLATFORMS } from './platforms.ts';

function setUp(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-catalog-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const problems: string[] = [];
  const onInvalid = (path: string, reason: string): void => void problems.push(`${basename(path)}: ${reason}`);
  const add = (version: string, platform: string, bytes: Buffer = gzipSync(fakeExecutable(platform))): void =>
    writeFileSync(join(directory, `xylem-${version}-${platform}.gz`), bytes);
  return { directory, problems, onInvalid, add, catalog: new ExecutableCatalog({ directory, onInvalid }) };
}

test('describes both the executable and the compressed file of every platform', async (t) => {
  const { directory, problems, add, catalog } = setUp(t);
  for (const platform of EXECUTABLE_PLATFORMS) add('1.2.3', platform);
  for (const name of ['SHA256SUMS', 'xylem-1.2.3-win-x64.zip', 'xylem-linux-x64', 'xylem-1.2.3-plan9-x64.gz'])
    writeFileSync(join(directory, name), 'ignored');
  const expected = EXECUTABLE_PLATFORMS.map((platform) => {
    const [executable, name] = [fakeExecutable(platform), `xylem-1.2.3-${platform}.gz`];
    const stored = gzipSync(executable);
    const file = { name, path: join(directory, name), size: stored.length, sha256: hash('sha256', stored) };
    return { platform, version: '1.2.3', size: executable.length, sha256: hash('sha256', executable), file };
  });
  assert.deepEqual(selectExecutables(await catalog.list(), '1.2.3'), expected);
  assert.deepEqual(problems, []);
});

test('offers the newest version that is not newer than the server, and prefers a compressed file', async (t) => {
  const { directory, onInvalid, add } = setUp(t);
  for (const version of ['1.9.0', '1.10.0', '1.11.0']) add(version, 'win-x64');
  add('2.0.0', 'darwin-x64');
  add('1.9.0', 'linux-x64');
  const running = { platform: 'linux-x64', version: '1.10.1', path: join(directory, 'running') } as const;
  writeFileSync(running.path, fakeExecutable('linux-x64'));
  const catalog = new ExecutableCatalog({ directory, running, onInvalid });
  const offered = async () => selectExecutables(await catalog.list(), '1.10.1').map(({ file }) => file.name);
  assert.deepEqual(await offered(), ['xylem-1.10.1-linux-x64', 'xylem-1.10.0-win-x64.gz']);
  add('1.10.1', 'linux-x64');
  assert.deepEqual(await offered(), ['xylem-1.10.1-linux-x64.gz', 'xylem-1.10.0-win-x64.gz']);
});

test('reports damaged and mislabelled files once, and lists them when they are fixed', async (t) => {
  const { directory, problems, add, catalog } = setUp(t);
  add('1.0.0', 'darwin-arm64', gzipSync(fakeExecutable('darwin-x64')));
  add('1.0.0', 'darwin-x64', gzipSync(fakeExecutable('darwin-x64')).subarray(0, -6));
  add('1.0.0', 'linux-arm64', Buffer.from('<html>Not found</html>'));
  mkdirSync(join(directory, 'xylem-1.0.0-linux-x64.gz'));
  add('1.0.0', 'win-x64', gzipSync('MZ'));
  assert.deepEqual(await catalog.list(), []);
  assert.deepEqual(await catalog.list(), []);
  assert.deepEqual(problems, [
    'xylem-1.0.0-darwin-arm64.gz: expected an executable for darwin-arm64, found darwin-x64; copy the file again',
    'xylem-1.0.0-darwin-x64.gz: unexpected end of file',
    'xylem-1.0.0-linux-arm64.gz: incorrect header check',
    'xylem-1.0.0-linux-x64.gz: not a regular file',
    'xylem-1.0.0-win-x64.gz: expected an executable for win-x64, found other data; copy the file again',
  ]);
  add('1.0.0', 'win-x64');
  assert.equal((await catalog.list())[0]?.sha256, hash('sha256', fakeExecutable('win-x64')));
  rmSync(join(directory, 'xylem-1.0.0-win-x64.gz'));
  assert.deepEqual(await catalog.list(), []);
});

test('treats a missing directory as empty, and reports one that cannot be read', async (t) => {
  const { directory, problems, onInvalid } = setUp(t);
  assert.deepEqual(await new ExecutableCatalog({ directory: join(directory, 'missing'), onInvalid }).list(), []);
  assert.deepEqual(problems, []);
  await new ExecutableCatalog({ directory: import.meta.filename, onInvalid }).preload();
  assert.match(problems.join('\n'), /^catalog\.test\.ts: ENOTDIR/);
});

test('uses only the newest 100 files', async (t) => {
  const { problems, add, catalog } = setUp(t);
  for (let patch = 0; patch <= 100; patch++) add(`1.0.${patch}`, 'win-x64');
  assert.equal((await catalog.list()).at(-1)?.version, '1.0.1');
  assert.match(problems.join('\n'), /only the newest 100 of 101 files are used/);
});
