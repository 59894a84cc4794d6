import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import type { ChainHead } from './chain.ts';
import { listRotatedFiles } from './file.ts';
import { formatAuditLines } from './line.ts';
import { openAuditLog } from './log.ts';
import type { AuditLogOptions } from './log.ts';
import { searchAudit } from './search.ts';
import type { AuditEntry } from './types.ts';
import { verifyAudit } from './verify.ts';

/** Three lines in format 1. */
const FORMAT_1 = readFileSync(join(import.meta.dirname, 'fixtures/format-1.audit'), 'utf8');
const WRITER = { service: 'registry', instance: 'r1', onAlarm: () => undefined };
const entry = (subject: string): AuditEntry => ({ kind: 'user.put', actor: 'user/admin', subject, outcome: 'done' });
const unchained = (count: number): string => `${formatAuditLines(0, WRITER, entry('user/two'))[0]}\n`.repeat(count);

let directory = '';
let path = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  path = join(directory, 'audit');
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

async function write(count: number, options: Partial<AuditLogOptions> = {}): Promise<void> {
  const log = await openAuditLog({ path, ...WRITER, ...options });
  for (let index = 0; index < count; index += 1) await log.commit(entry(`user/u${index}`));
  await log.close();
}

function edit(change: (lines: string[]) => string[]): void {
  writeFileSync(path, `${change(readFileSync(path, 'utf8').trimEnd().split('\n')).join('\n')}\n`);
}

async function verify(expected?: string) {
  const { head, faults, ...counts } = await verifyAudit([...(await listRotatedFiles(path)), path], expected);
  return { ...counts, last: head.sequence, faults: faults.map(({ line }) => line) };
}

const SOUND = { firstSequence: 1, lost: 0, unchained: 0, restarts: 0, faults: [] };

test('a chain in format 1 continues across restarts and rotation', async () => {
  writeFileSync(`${path}.000000000003`, FORMAT_1);
  await write(2);
  await write(3, { maxFileBytes: 1 });
  await write(1);
  assert.deepEqual(await verify(), { ...SOUND, lines: 9, last: 9 });
});

test('unchained lines between chained lines are counted, and later changes to them are detected', async () => {
  writeFileSync(path, FORMAT_1 + unchained(2_000));
  await write(1);
  assert.deepEqual(await verify(), { ...SOUND, lines: 5, last: 5, unchained: 2_000 });
  edit((lines) => lines.with(5, lines[5]?.replace('user/two', 'user/eve') ?? ''));
  assert.deepEqual((await verify()).faults, [2_004]);
  edit((lines) => lines.toSpliced(3, 2_000));
  assert.deepEqual((await verify()).faults, [4]);
});

test('the chain restarts after a whole file of unchained lines', async () => {
  writeFileSync(`${path}.000000000003`, FORMAT_1);
  writeFileSync(`${path}.1700000000000`, unchained(3));
  writeFileSync(path, unchained(2));
  await write(1);
  assert.deepEqual(await verify(), { ...SOUND, lines: 5, last: 2, unchained: 5, restarts: 1 });
});

test('unchained lines at the end are never reported as verified', async () => {
  writeFileSync(path, FORMAT_1 + unchained(2));
  assert.deepEqual(await verify(), { ...SOUND, lines: 3, last: 3, unchained: 2, faults: [4] });
});

for (const [what, change, faults] of [
  ['changed', (lines) => lines.with(1, lines[1]?.replace('u1', 'u9') ?? ''), [2]],
  ['removed', (lines) => lines.toSpliced(1, 1), [2]],
  ['repeated', (lines) => lines.toSpliced(1, 0, lines[0] ?? ''), [2]],
  ['inserted without a hash', (lines) => lines.toSpliced(1, 0, unchained(1).trim()), [2]],
  ['stripped of its hash', (lines) => lines.with(1, lines[1]?.replace(/,"sequence".*/, '}') ?? ''), [2, 3]],
] as const satisfies readonly (readonly [string, (lines: string[]) => string[], readonly number[]])[]) {
  test(`a line that was ${what} is a fault`, async () => {
    await write(4);
    edit(change);
    assert.deepEqual((await verify()).faults, faults);
  });
}

test('a head reported earlier reveals truncation', async () => {
  const heads: ChainHead[] = [];
  await write(3, { onHead: (head) => heads.push(head) });
  assert.deepEqual(
    heads.map(({ sequence }) => sequence),
    [0, 3],
  );
  assert.deepEqual((await verify(heads[1]?.chain)).faults, []);
  edit((lines) => lines.slice(0, 2));
  assert.deepEqual((await verify(heads[1]?.chain)).faults, [2]);
});

test('a line torn by a crash counts as lost, and a missing line feed loses nothing', async () => {
  await write(2);
  truncateSync(path, statSync(path).size - 1);
  await write(1);
  appendFileSync(path, '{"time":"20');
  await write(1);
  assert.deepEqual(await verify(), { ...SOUND, lines: 5, last: 5, lost: 1 });
});

test('search finds lines in format 1, also in files named by a sequence number', async () => {
  writeFileSync(`${path}.000000000003`, FORMAT_1);
  const current = FORMAT_1.replaceAll('proxy/p1', 'proxy/p2');
  writeFileSync(path, current);
  const { lines } = await searchAudit('r1', path, {
    words: ['identity.joined'],
    beforeMs: 0n,
    afterMs: 0n,
    user: '',
    enough: 10,
  });
  assert.deepEqual(lines, [current.split('\n')[1], FORMAT_1.split('\n')[1]]);
});

test('an emptied file fails verification, unless it is the new file after a rotation', async () => {
  await write(2);
  truncateSync(path, 0);
  assert.deepEqual((await verify()).faults, [0]);
  await write(2, { maxFileBytes: 1 });
  assert.deepEqual(await verify(), { ...SOUND, lines: 2, last: 2 });
  truncateSync((await listRotatedFiles(path))[0] ?? '', 0);
  assert.deepEqual((await verify()).faults, [0]);
});
