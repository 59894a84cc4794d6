import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { SiteLog, readSiteLog } from './log.ts';

const root = mkdtempSync(join(tmpdir(), 'xylem-site-log-'));
after(() => rmSync(root, { recursive: true }));

test('floods of refusals and visitors stay bounded, and displace no line of a user', async () => {
  const directory = mkdtempSync(join(root, 'flood'));
  const log = new SiteLog(directory, (problem) => assert.fail(problem));
  const flood = async (event, fields) => {
    for (let count = 0; count < 14; count += 1) {
      log.add(event, { ...fields, detail: 'x'.repeat(2 ** 20) });
      await log.flush();
    }
  };
  log.add('connected', { user: 'alice' });
  await flood('refused', { user: 'mallory' });
  log.add('refused', { user: 'bob' });
  await flood('connected', { user: 'carol', visitor: true });
  await flood('refused', {});
  const bytes = readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
  assert.ok(bytes < 24 * 2 ** 20, `${bytes} bytes`);
  assert.deepEqual(
    readSiteLog(directory, 3).entries.map(({ user }) => user),
    ['alice', 'bob', undefined],
  );
});

test('a rotation that is repeated after a crash keeps each line once', async () => {
  const directory = mkdtempSync(join(root, 'crash'));
  const line = (fields) => `${JSON.stringify({ time: new Date(0), event: 'connected', ...fields })}\n`;
  for (const name of ['site.log.kept', 'site.log.1']) appendFileSync(join(directory, name), line({ user: 'alice' }));
  appendFileSync(join(directory, 'site.log'), line({ user: 'bob', detail: 'x'.repeat(2 ** 22) }));
  const log = new SiteLog(directory, (problem) => assert.fail(problem));
  log.add('connected', { user: 'carol' });
  await log.flush();
  assert.deepEqual(
    readSiteLog(directory).entries.map(({ user }) => user),
    ['alice', 'bob', 'carol'],
  );
});

test('visitors leave room for users among the lines that wait for the disk', async () => {
  const directory = mkdtempSync(join(root, 'pending'));
  const log = new SiteLog(directory, (problem) => assert.fail(problem));
  for (let count = 0; count < 8; count += 1) log.add('connected', { visitor: true, detail: 'x'.repeat(2 ** 20) });
  log.add('connected', { user: 'alice' });
  await log.flush();
  assert.ok(readSiteLog(directory).entries.some(({ user }) => user === 'alice'));
});

test('lines wait for a failed disk up to a bound, and a partial line spoils no other', async () => {
  const [directory, problems] = [join(root, 'later'), []];
  const log = new SiteLog(directory, (detail) => problems.push(detail));
  for (const user of ['alice', 'bob', 'carol', 'dave']) {
    log.add('connected', { user, detail: 'x'.repeat(2 ** 21) });
    await log.flush();
  }
  mkdirSync(directory);
  appendFileSync(join(directory, 'site.log'), '{"time');
  await log.flush();
  await eventually(() => log.problems.length === 0);
  const { entries, damagedLines } = readSiteLog(directory);
  assert.deepEqual([problems.length, damagedLines], [1, 1]);
  assert.match(entries.map(({ user, detail }) => user ?? detail).join(), /^alice,bob,2 lines could not be written/);
});

test('lines are synced together and unasked, and so is the directory of a new file', async (t) => {
  const [directory, synced] = [mkdtempSync(join(root, 'sync')), []];
  await using handle = await open(directory);
  for (const method of ['sync', 'datasync']) {
    t.mock.method(Object.getPrototypeOf(handle), method, async function () {
      synced.push((await this.stat()).isDirectory() ? 'directory' : readSiteLog(directory).entries.length);
    });
  }
  const log = new SiteLog(directory, (problem) => assert.fail(problem));
  for (let count = 0; count < 500; count += 1) log.add('connected', { user: 'alice' });
  await eventually(() => synced.length === 2);
  await log.flush();
  assert.deepEqual(synced, ['directory', 500]);
});
