/** Restores onto a full disk, which is a small tmpfs in a private mount namespace. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '../testing/directory.ts';

/** Frees one page after another until the restore succeeds, and prints the state after each attempt. */
const PROGRAM = `
  import * as fs from 'node:fs';
  import { openStoreFile } from ${JSON.stringify(import.meta.resolve('./file.ts'))};
  import { restoreEmbeddedStore } from ${JSON.stringify(import.meta.resolve('./restore.ts'))};
  const [disk, hasLog] = process.argv.slice(1);
  const [dir, filler] = [disk + '/data', disk + '/filler'];
  const restore = (into, key) =>
    restoreEmbeddedStore(into, { records: [{ key, value: 'x'.repeat(40000) }], minRevision: 0n, force: true });
  const attempts = [];
  for (let free = 0; attempts.at(-1)?.error !== ''; free += 4096) {
    for (const name of fs.readdirSync(disk)) fs.rmSync(disk + '/' + name, { recursive: true });
    restore(disk + '/live', '/xylem/old');
    const { file, state } = openStoreFile(disk + '/live');
    const revision = state.revision + 1n;
    const kv = { key: '/xylem/recent', value: 'x'.repeat(20000), createRevision: revision, modRevision: revision, lease: 0n };
    file.commit([{ type: 'committed', revision, events: [{ type: 'put', kv }] }]);
    if (hasLog === 'true') fs.cpSync(disk + '/live', dir, { recursive: true });
    file.close();
    if (hasLog !== 'true') fs.renameSync(disk + '/live', dir);
    const { bavail, bsize } = fs.statfsSync(disk);
    fs.writeFileSync(filler, Buffer.alloc(bavail * bsize - free));
    let error = '';
    try { restore(dir, '/xylem/new'); } catch (thrown) { error = thrown.message; }
    fs.rmSync(filler);
    const opened = openStoreFile(dir);
    opened.file.close();
    attempts.push({ error, keys: opened.state.keys.map(({ key }) => key), files: fs.readdirSync(dir) });
  }
  console.log(JSON.stringify(attempts));
`;

for (const hasLog of [false, true]) {
  const store = hasLog ? 'that a killed registry left' : 'that was closed';
  test(`a forced restore on a full disk says so, and keeps a store ${store}`, async (t) => {
    const disk = await temporaryDirectory();
    t.after(() => disk.remove());
    const mount = ['--map-root-user', '--mount', 'sh', '-c', 'mount -t tmpfs -o size=2m tmpfs "$0" && exec "$@"'];
    const node = [process.execPath, '--input-type=module', '--eval', PROGRAM, disk.path, String(hasLog)];
    const attempts = JSON.parse((await promisify(execFile)('unshare', [...mount, disk.path, ...node])).stdout);
    assert.deepEqual(attempts.pop().keys, ['/xylem/new']);
    assert.ok(attempts.length > 10);
    const error = `cannot write ${disk.path}/data/store.db: the disk is full, and nothing was changed; free space on it and run the same command again`;
    for (const attempt of attempts)
      assert.deepEqual(attempt, { error, keys: ['/xylem/old', '/xylem/recent'], files: ['store.db'] });
  });
}
