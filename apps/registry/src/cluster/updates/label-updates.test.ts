import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LABELS_PREFIX } from '../../store/records/label-record.ts';
import { SiteLabelReader } from '../../access/policy/site-labels.ts';
import { StoreMirror } from '../../store/mirror.ts';
import { buildLabelUpdates } from './label-updates.ts';

test('a label change sends only the changed sites, and a full list is sent in parts', () => {
  const mirror = new StoreMirror({ list: () => assert.fail(), openWatch: () => undefined, onLost: () => undefined });
  const apply = (events) => mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 0, events, revision: 1n });
  const put = (leaf: string, value: string) => ({ type: 'put', kv: { key: `${LABELS_PREFIX}${leaf}`, value } });
  const record = (leaf: string, label: string) => put(leaf, JSON.stringify({ leaf, labels: [label], nodes: [] }));
  apply(Array.from({ length: 10_000 }, (_, index) => record(`site${index}`, 'env=prod')));
  const problems: string[] = [];
  const reader = new SiteLabelReader(mirror, (detail) => problems.push(detail));
  const before = reader.read();
  const parts = buildLabelUpdates(undefined, before, 1n);
  assert.deepEqual(
    parts.map(({ replace, more }) => [replace, more]),
    [
      [true, true],
      [true, false],
    ],
  );
  assert.equal(parts.flatMap(({ sites }) => sites).length, 10_000);
  apply([record('site1', 'env=dev'), { type: 'delete', key: `${LABELS_PREFIX}site0` }]);
  assert.deepEqual(
    buildLabelUpdates(before, reader.read(), 2n).flatMap(({ sites }) => sites),
    [
      { leaf: 'site1', labels: ['env=dev'], nodes: [] },
      { leaf: 'site0', labels: [], nodes: [] },
    ],
  );
  apply([put('broken', 'not a record')]);
  assert.equal(buildLabelUpdates(before, reader.read(), 3n)[0]?.unreadable, true);
  assert.equal(problems.length, 1);
});
