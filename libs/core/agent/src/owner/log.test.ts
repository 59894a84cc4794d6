import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { SiteLog, readSiteLog } from './log.ts';

const root = mkdtempSync(join(tmpdir(), 'xylem-site-log-'));
after(() => rmSync(root, { recursive: true }));

test('a flood of refusals stays bounded and displaces no connection', () => {
  const directory = mkdtempSync(join(root, 'flood'));
  const log = new SiteLog(directory, (problem) => assert.fail(problem));
  log.add('connected', { user: 'alice' });
  for (let count = 0; count < 15_000; count += 1) log.add('refused', { detail: 'x'.repeat(1_000) });
  log.flush();
  const bytes = readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
  assert.ok(bytes < 9 * 2 ** 20, `${bytes} bytes`);
  assert.equal(readSiteLog(directory).entries[0].user, 'alice');
});

test('a failed write is reported once, and its partial line spoils no other', () => {
  const [directory, problems] = [join(root, 'later'), []];
  const log = new SiteLog(directory, (detail) => problems.push(detail));
  const write = (user) => (log.add('connected', { user }), log.flush());
  for (const user of ['alice', 'bob']) write(user);
  mkdirSync(directory);
  appendFileSync(join(directory, 'site.log'), '{"time');
  write('carol');
  assert.deepEqual([problems.length, log.problem], [1, undefined]);
  assert.partialDeepStrictEqual(readSiteLog(directory), { entries: [{ user: 'carol' }], damagedLines: 1 });
});
