import assert from 'node:assert/strict';
import { mkdtemp, open, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { SiteLogFile } from './log-file.ts';

test('lines are written on a file system that cannot sync directories', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'xylem-site-log-'));
  t.after(() => rm(directory, { recursive: true }));
  await using handle = await open(import.meta.filename);
  const unsupported = Object.assign(new Error('invalid argument'), { code: 'EINVAL' });
  t.mock.method(Object.getPrototypeOf(handle), 'sync', () => Promise.reject(unsupported));
  const file = new SiteLogFile(join(directory, 'site.log'), () => undefined);
  file.add({ event: 'started' });
  await file.flush();
  assert.match(await readFile(join(directory, 'site.log'), 'utf8'), /started/);
});
