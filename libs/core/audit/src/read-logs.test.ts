import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { openAuditLog } from './log.ts';
import { findAuditLogs, readAuditLog } from './read-logs.ts';
import { searchAudit } from './search.ts';

test('a change of any length and any characters is read back whole, or its loss is a gap', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'audit');
  const changes = [1, 256].map((length) => ({
    groups: Array.from({ length }, (_, index) => `${index},${'"\\é😀\u001b'.repeat(80)}`),
  }));
  const log = await openAuditLog({ path, service: 'registry', instance: 'r1', onAlarm() {} });
  for (const change of changes)
    await log.commit({ kind: 'user.put', actor: 'user/root', subject: 'user/bob', outcome: 'done', change });
  await log.close();
  const read = async () => {
    const found: unknown[] = [];
    const [files] = await findAuditLogs([path]);
    const onEvent = ({ change }) => found.push(change);
    const { gaps } = await readAuditLog(files, { service: 'registry', sinceMs: 0, onEvent });
    return { found, gaps };
  };
  assert.deepEqual(await read(), { found: changes, gaps: [] });
  const lines = readFileSync(path, 'latin1').split('\n');
  assert.ok(lines.every((line) => line.length < 65_536 && /^[ -~]*$/.test(line)));
  const request = access.SearchAuditRequest.fromPartial({ enough: 100 });
  assert.equal((await searchAudit('registry', path, request)).lines.length, 2);

  writeFileSync(path, lines.toSpliced(1, 1).join('\n'));
  const { found, gaps } = await read();
  assert.deepEqual([found, gaps.length > 0], [[changes[0], undefined], true]);
});

test('a torn line is a gap only until the writer has accounted for it', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'audit');
  const append = async () => {
    const log = await openAuditLog({ path, service: 'registry', instance: 'r1', onAlarm() {} });
    await log.commit({ kind: 'user.put', actor: 'user/root', subject: 'user/bob', outcome: 'done' });
    await log.close();
    return readFileSync(path, 'latin1');
  };
  const hasGap = async (text: string) => {
    writeFileSync(path, text);
    const [files] = await findAuditLogs([path]);
    return (await readAuditLog(files, { service: 'registry', sinceMs: 0, onEvent() {} })).gaps.length > 0;
  };
  await append();
  assert.equal(await hasGap((await append()).slice(0, -30)), true);
  const lines = (await append()).split('\n');
  for (const [name, edited, expected] of [
    ['as written', lines, false],
    ['another length', lines.with(1, 'x'), true],
    ['a second line', lines.toSpliced(1, 0, lines[1]), true],
    ['a whole line damaged', lines.with(3, lines[1]), true],
  ] as const)
    assert.equal(await hasGap(edited.join('\n')), expected, name);
});
