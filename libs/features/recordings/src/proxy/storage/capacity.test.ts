import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { RecordingCapacity } from './capacity.ts';
import { RecordingStore } from './recordings.ts';

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;

test('the limit follows the disk unless it is set, and a warning comes before it is reached', async () => {
  for (const [storedGib, freeGib, options, limitGib, warns] of [
    [2, 66, {}, 66.49, false],
    [70, 25, {}, 93.15, false],
    [75, 20, {}, 93.13, true],
    [75, 20, { hasBucket: true }, 91.63, false],
    [0.5, 0.5, {}, 0.5, true],
    [1, 1.2, {}, 1, true],
    [60, 0, {}, 60, true],
    [60, 0, { maxBytes: GIB }, 1, false],
  ] as const) {
    const measureDisk = async () => ({ freeBytes: freeGib * GIB, totalBytes: 100 * GIB });
    const capacity = new RecordingCapacity({ directory: 'd', hasBucket: false, measureDisk, ...options });
    await capacity.measure(() => ({ bytes: storedGib * GIB, recordings: 1, isWhole: true }));
    const limit = Number((capacity.limits.bytes / GIB).toFixed(2));
    assert.deepEqual([limit, capacity.warning !== undefined], [limitGib, warns], `${storedGib} ${freeGib}`);
  }
});

test('recordings leave inodes for the store', async () => {
  const measureDisk = async () => ({ freeBytes: GIB, totalBytes: 2 * GIB, inodes: { free: 13_000, total: 100_000 } });
  const capacity = new RecordingCapacity({ directory: 'd', hasBucket: false, measureDisk });
  await capacity.measure(() => ({ bytes: MIB, recordings: 30_000, isWhole: true }));
  assert.equal(capacity.limits.recordings, 31_000);
  assert.match(capacity.warning, /holds 30000 recordings, and beyond 31000/);
});

test('by default, 3 GiB are kept while the disk has room, and a disk that others fill does not wipe them', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-recordings-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const disk = { freeBytes: 66 * GIB, totalBytes: 100 * GIB };
  const removed: string[] = [];
  const record = async (user: string): Promise<string> => {
    const auditRemoval = async (_id: string, shell: { user: string }) => void removed.push(shell.user);
    const store = new RecordingStore({ directory, measureDisk: async () => disk, onProblem() {}, auditRemoval });
    await (await store.start({ user, login: 'root', address: 'web.berlin:22' }, { columns: 80, rows: 24 })).end();
    const { id } = (await store.list()).find((each) => each.user === user);
    await store.close();
    return store.pathOf(id);
  };
  const paths: string[] = [];
  for (const user of ['ann', 'bob', 'cem']) paths.push(await record(user));
  // The files are sparse.
  for (const path of paths) truncateSync(path, GIB);
  await record('dan');
  assert.deepEqual(removed, []);
  disk.freeBytes = 10 * MIB;
  await record('eve');
  assert.equal(removed.length, 1);
});
