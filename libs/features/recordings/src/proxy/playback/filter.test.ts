import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createRecordingId } from '../../index.ts';
import { mergePages, NO_FILTER, selectFiles } from './filter.ts';

test('pages of several root proxies list each recording once, with all of its parts', () => {
  const ids = Array.from({ length: 2_500 }, (_, index) => createRecordingId(index * 1_000));
  const common = { user: 'bob', login: 'root', address: 'web.berlin:22', startedAtMs: 0, durationMs: 0, bytes: 1 };
  const partsOn = (proxy: string, every: number) =>
    ids
      .filter((_, index) => index % every === 0)
      .map((partOf) => ({ ...common, id: proxy + partOf, partOf, proxy, isArchived: false, isRunning: false }));
  const disks = [partsOn('p1', 1), partsOn('p2', 2)];
  const pageOf = new Map<string, string>();
  const listed: string[] = [];
  let pageToken = '';
  do {
    const page = mergePages(disks.map((files) => selectFiles(files, { ...NO_FILTER, pageToken })));
    for (const { id, partOf = '' } of page.files) {
      assert.equal(pageOf.get(partOf) ?? pageToken, pageToken);
      pageOf.set(partOf, pageToken);
      listed.push(id);
    }
    pageToken = page.nextPageToken;
  } while (pageToken !== '');
  assert.deepEqual(
    listed.toSorted(),
    disks.flat().map(({ id }) => id),
  );
});
