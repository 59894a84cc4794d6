import assert from 'node:assert/strict';
import { mkdirSync, mkdtempDisposableSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { createRecordingId, TextQuery } from '../../index.ts';
import { isOwnedBy } from './ownership.ts';
import { ReplicaArchive } from './replica-archive.ts';

const [ID, LOST, UPLOADED] = [1, 2, 3].map((second) => createRecordingId(second * 1_000, 'nobody'));
const HEADER = {
  version: 2,
  timestamp: 1,
  xylem: { user: 'alice', userId: 'first', login: 'root', address: 'web.berlin:22' },
};
const CAST = `${JSON.stringify(HEADER)}\n[0.1,"o","a needle\\r\\n"]\n`;
const { signal } = new AbortController();

/** Opens the files of the replica r1, which has a recording and a damaged file, and of r2, which has recorded nothing. */
function openArchive(t, running = [], bucket?: object) {
  const directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-replicas-'));
  t.after(() => directory.remove());
  const recordings = join(directory.path, 'r1', 'recordings');
  for (const path of [recordings, join(directory.path, 'r2')]) mkdirSync(path, { recursive: true });
  for (const name of ['r1', 'r2']) writeFileSync(join(directory.path, name, 'root-proxy.audit'), '');
  writeFileSync(join(recordings, `${ID}.cast`), CAST);
  writeFileSync(join(recordings, `${LOST}.cast`), '\0\0');
  return { archive: new ReplicaArchive({ directory: directory.path, listRunning: () => running, bucket }), recordings };
}

const uploads = [ID, LOST, UPLOADED].map((id, index) => ({ id, proxy: 'bucket', bytes: 1, startedAtMs: index + 1 }));
const bucket = { catalog: async () => ({ recordings: uploads, problems: [] }) };

for (const [name, running, withBucket, expected] of [
  ['a stopped replica has its files listed', [], undefined, { [ID]: 'r1 alice', [LOST]: 'r1 lost' }],
  ['a running replica lists its files itself', ['r1'], undefined, {}],
  [
    'a copy in the bucket counts only without an intact file',
    [],
    bucket,
    { [ID]: 'r1 alice', [LOST]: 'bucket', [UPLOADED]: 'bucket' },
  ],
])
  test(name as string, async (t) => {
    const { recordings, problems } = await openArchive(t, running, withBucket).archive.catalog();
    const describe = ({ id, proxy, user = '', isLost }) => [id, `${proxy} ${isLost ? 'lost' : user}`.trim()];
    assert.deepEqual([Object.fromEntries(recordings.map(describe)), problems], [expected, []]);
  });

test('a recording is searched and read without a write to its directory', async (t) => {
  const { archive, recordings } = openArchive(t);
  assert.match(await text(archive.candidates(ID, new TextQuery('needle'), signal)), /a needle/);
  assert.equal(await text(await archive.open(await archive.find(ID, signal), signal, 5)), CAST.slice(5));
  assert.deepEqual(readdirSync(recordings), [`${ID}.cast`, `${LOST}.cast`]);
});

test('a recording belongs to its user, and not to a later user of the same name', async (t) => {
  const manifest = await openArchive(t).archive.find(ID, signal);
  const owns = (userId) => isOwnedBy(manifest, { user: 'alice', userId, userCreatedAtMs: 0 });
  assert.deepEqual([owns('first'), owns('second')], [true, false]);
});

test('an ID cannot name a file outside the recordings', async (t) => {
  const { archive, recordings } = openArchive(t);
  writeFileSync(join(recordings, '..', 'other.cast'), CAST);
  assert.equal(await archive.find('../other', signal), undefined);
});

test('a directory that cannot be listed is named', async (t) => {
  const { archive, recordings } = openArchive(t);
  writeFileSync(join(recordings, '..', '..', 'r2', 'recordings'), '');
  assert.match((await archive.catalog()).problems.join(), /^cannot list .*r2.recordings: /);
  rmSync(join(recordings, '..', '..'), { recursive: true });
  assert.match((await archive.catalog()).problems.join(), /^cannot list replicas\.dir: /);
});
