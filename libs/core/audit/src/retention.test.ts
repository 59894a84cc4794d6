import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findDeletionLevel, findLastDeletionLevel, isDiskLow } from './disk.ts';
import { indexAuditLog } from './file-index.ts';
import { listRotatedFiles } from './file.ts';
import { openAuditLog } from './log.ts';
import { selectForSpace } from './retention.ts';
import { searchAudit } from './search.ts';

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;

test('files are deleted only near the reserve, two at a time, and those that a restore needs last', () => {
  const files = [1, 2, 3, 4, 5].map((time) => ({ path: `audit.${time}`, bytes: 64 * MIB }));
  for (const [freeMib, more, expected] of [
    [60_000, {}, ''],
    [1_600, {}, ''],
    [1_500, {}, '1'],
    [0, {}, '12'],
    [1_300, { neededSinceMs: 2 }, '1'],
    [1_250, { neededSinceMs: 1 }, '1'],
    [2_900, { hasCopyOf: () => true }, '123'],
    [0, { hasCopyOf: () => true }, '1234'],
    [0, { hasCopyOf: (path: string) => path === 'audit.1' }, '1'],
  ] as const) {
    const disk = { freeBytes: freeMib * MIB, totalBytes: 100 * GIB };
    assert.equal(
      selectForSpace(files, { disk, ...more })
        .join('')
        .replaceAll('audit.', ''),
      expected,
      `${freeMib}`,
    );
  }
});

test('on any disk, the warning comes before the first deletion, and the largest user of the disk goes first', () => {
  for (const totalBytes of [GIB, 2 * GIB, 20 * GIB, 2_000 * GIB]) {
    const disk = { totalBytes, freeBytes: totalBytes / 5 };
    assert.ok(isDiskLow(disk, totalBytes / 2), 'the warning has come at 80 %');
    const [small, large] = [0, totalBytes / 2].map((bytes) => findDeletionLevel(disk, bytes, false));
    assert.ok(findLastDeletionLevel(disk) < small && small < large);
    assert.ok(isDiskLow({ totalBytes, freeBytes: small * 1.3 }));
    assert.ok(!isDiskLow({ totalBytes, freeBytes: findDeletionLevel(disk, 0, true) - 64 * MIB }));
  }
});

test('by default, a log keeps any number of searchable files until its disk is nearly full', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'audit');
  const disk = { freeBytes: 66 * GIB, totalBytes: 100 * GIB };
  const options = { path, service: 's', instance: 'i', maxFileBytes: 100, onAlarm() {}, measureDisk: () => disk };
  const entry = { kind: 'dial.allowed', actor: 'user/ann', subject: 'web.berlin:80', outcome: 'done' } as const;
  let log = await openAuditLog(options);
  // The first file has several blocks.
  for (let line = 0; line < 500; line += 1)
    log.record({ ...entry, actor: 'user/first', details: { a: 'x'.repeat(200) } });
  for (let file = 0; file < 80; file += 1) await log.commit(entry);
  await log.close();
  assert.deepEqual([(await listRotatedFiles(path)).length, log.warning], [80, undefined]);
  assert.equal((await indexAuditLog(path)).files.at(-1).blocks.length, 1);
  const request = { words: [], user: 'first', enough: 1_000, afterMs: 0n, beforeMs: 0n };
  assert.ok((await searchAudit('i', path, request)).lines.length > 100);

  disk.freeBytes = GIB;
  log = await openAuditLog({ ...options, maxFileBytes: 1_000 });
  assert.match(log.warning, /has only 1024 MiB free, and below 1536 MiB the oldest events are deleted/);
  await log.commit(entry);
  await log.close();
  assert.equal((await listRotatedFiles(path)).length, 80, 'a start deletes nothing');
  log = await openAuditLog(options);
  await log.commit(entry);
  await log.close();
  assert.equal((await listRotatedFiles(path)).length, 79);
});
