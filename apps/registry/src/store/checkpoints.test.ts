import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  KEPT_STAMPS,
  ROLLBACK_KEY,
  STAMPS_PREFIX,
  decodeCheckpoint,
  findLastWrite,
  findRollback,
  isLost,
} from './checkpoints.ts';

const SEEN = { registry: 'r1', atMs: 0, key: 'own', revision: '10' };

test('a write is lost if its stamp is older or missing, unless age or a restore explains that', () => {
  const others = (count: number, modRevision: bigint) => Array(count).fill({ key: 'other', modRevision });
  for (const [name, stamps, epoch, expected] of [
    ['same', [{ key: 'own', modRevision: 10n }], 1n, false],
    ['newer', [{ key: 'own', modRevision: 11n }], 1n, false],
    ['older', [...others(KEPT_STAMPS, 11n), { key: 'own', modRevision: 9n }], 1n, true],
    ['missing', [], 10n, true],
    ['restored since', [], 11n, false],
    ['deleted for its age', others(KEPT_STAMPS, 11n), 1n, false],
    ['too few newer stamps', [...others(KEPT_STAMPS - 1, 11n), ...others(1, 10n)], 1n, true],
  ])
    assert.equal(isLost(SEEN, stamps, epoch), expected, name);
});

test('only valid records under their own keys count', () => {
  const stamp = (atMs: unknown, key = STAMPS_PREFIX) => ({ key: `${key}a`, value: JSON.stringify({ ...SEEN, atMs }) });
  const records = [stamp(1), stamp(3), stamp(2), stamp('4'), stamp(5, 'users/')];
  assert.deepEqual(
    [undefined, 3, 1].map((beforeMs) => findLastWrite(records, beforeMs)),
    [3, 2, undefined],
  );
  const rollback = { isFromRootProxy: false, repeatsRevisions: false, detectedAtMs: 1 };
  assert.equal(findRollback(records), undefined);
  assert.deepEqual(findRollback([...records, { key: ROLLBACK_KEY, value: JSON.stringify(rollback) }]), rollback);
  for (const revision of ['x1', '1x', ''])
    assert.equal(decodeCheckpoint(JSON.stringify({ ...SEEN, revision })), undefined);
});
