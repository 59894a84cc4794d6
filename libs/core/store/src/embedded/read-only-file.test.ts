/** Opens stores on a read-only mount and on a full tmpfs, in a private mount namespace. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '../testing/directory.ts';

const PROGRAM = `
  import assert from 'node:assert/strict';
  import { execFileSync } from 'node:child_process';
  import * as fs from 'node:fs';
  import { openStoreFileOnAnyDisk as open } from ${JSON.stringify(import.meta.resolve('./read-only-file.ts'))};
  const [disk, fault, hasLog] = process.argv.slice(1);
  const [dir, view, filler] = [disk + '/data', disk + '/view', disk + '/filler'];
  const put = (file, key, revision) => {
    const kv = { key, value: '', createRevision: revision, modRevision: revision, lease: 0n };
    file.commit([{ type: 'committed', revision, events: [{ type: 'put', kv }] }]);
  };
  const listKeys = ({ state }) => state.keys.map(({ key }) => key);
  const openElsewhere = (path) => {
    const code = 'import(process.argv[1]).then((m) => m.openStoreFileOnAnyDisk(process.argv[2]))';
    const module = ${JSON.stringify(import.meta.resolve('./read-only-file.ts'))};
    execFileSync(process.execPath, ['--eval', code, module, path], { stdio: 'pipe' });
  };
  const live = open(disk + '/live').file;
  put(live, 'withdrawal', 2n);
  if (hasLog === 'false') live.close();
  fs.cpSync(disk + '/live', dir, { recursive: true });
  fs.mkdirSync(view);
  execFileSync('mount', ['--bind', dir, view]);
  if (fault === 'read-only') execFileSync('mount', ['-o', 'remount,bind,ro', view]);
  else assert.throws(() => fs.writeFileSync(filler, Buffer.alloc(4_000_000)), { code: 'ENOSPC' });

  open(view).file.close();
  const opened = open(view);
  assert.deepEqual(listKeys(opened), ['withdrawal']);
  assert.throws(() => put(opened.file, 'refused', 3n), new RegExp('is ' + fault));
  for (const path of [dir, view]) assert.throws(() => openElsewhere(path), /in use by another process/);

  if (fault === 'read-only') execFileSync('mount', ['-o', 'remount,bind,rw', view]);
  else fs.rmSync(filler);
  put(opened.file, 'later', 4n);
  assert.throws(() => openElsewhere(dir), /in use by another process/);
  opened.file.close();
  console.log(listKeys(open(dir)).join());
`;

for (const fault of ['read-only', 'full'])
  for (const hasLog of [false, true])
    test(`a ${hasLog ? 'killed' : 'closed'} store on a ${fault} disk opens whole and locked, and is written after the repair`, async (t) => {
      const disk = await temporaryDirectory();
      t.after(() => disk.remove());
      const mount = ['--map-root-user', '--mount', 'sh', '-c', 'mount -t tmpfs -o size=2m tmpfs "$0" && exec "$@"'];
      const node = [process.execPath, '--input-type=module', '--eval', PROGRAM, disk.path, fault, String(hasLog)];
      const { stdout } = await promisify(execFile)('unshare', [...mount, disk.path, ...node]);
      assert.equal(stdout, 'withdrawal,later\n');
    });
