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
