import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { loginRevocationName } from './store-keys.ts';
import { RevocationSet } from './records.ts';
import type { RevocationRecord } from './types.ts';

function revoked(identity: string, beforeMs: number): RevocationRecord {
  return { identity, beforeMs, reason: 'key lost' };
}

test('revokes certificates issued before the revocation, but not later ones', () => {
  const revocations = new RevocationSet();
  revocations.replace(1n, [revoked('user/alice', 1_000)]);
  assert.equal(revocations.find('user/alice', 999)?.reason, 'key lost');
  assert.equal(revocations.find('user/alice', 1_000), undefined);
  assert.equal(revocations.find('user/bob', 0), undefined);
});

test('ignores an older list, and a newer list can lift a revocation', () => {
  const revocations = new RevocationSet();
  revocations.replace(5n, [revoked('user/alice', 1_000)]);
  assert.deepEqual(revocations.replace(4n, []), []);
  assert.notEqual(revocations.find('user/alice', 0), undefined);
  revocations.replace(6n, []);
  assert.equal(revocations.find('user/alice', 0), undefined);
});

test('reports each revocation once, and again when its time advances', () => {
  const revocations = new RevocationSet();
  const first = [revoked('user/bob', 1), revoked('user/alice', 1_000)];
  assert.deepEqual(
    revocations.replace(1n, first).map(({ identity }) => identity),
    ['user/alice', 'user/bob'],
  );
  assert.deepEqual(revocations.replace(1n, first), []);
  assert.deepEqual(revocations.replace(2n, [revoked('user/bob', 2), revoked('user/alice', 1_000)]), [
    revoked('user/bob', 2),
  ]);
});

test('the highest revision wins regardless of arrival order', async () => {
  const record = fc.record({ identity: fc.constantFrom('user/a', 'user/b', 'proxy/p'), beforeMs: fc.nat(9) });
  const list = fc.record({ revision: fc.nat(9), records: fc.array(record, { maxLength: 4 }) });
  await fc.assert(
    fc.property(fc.array(list, { minLength: 1 }), fc.nat(9), (lists, issuedAtMs) => {
      const revocations = new RevocationSet();
      const expected = new RevocationSet();
      let last = lists[0];
      for (const next of lists) {
        const records = next.records.map((entry) => ({ ...entry, reason: '' }));
        revocations.replace(BigInt(next.revision), records);
        if (last === undefined || next.revision >= last.revision) last = next;
      }
      expected.replace(1n, last?.records.map((entry) => ({ ...entry, reason: '' })) ?? []);
      for (const identity of ['user/a', 'user/b', 'proxy/p'])
        assert.deepEqual(revocations.find(identity, issuedAtMs), expected.find(identity, issuedAtMs));
    }),
  );
});

test('A36: revoking one login leaves the other logins of the user valid', () => {
  const revocations = new RevocationSet();
  const issuedAtMs = 1_790_000_000_700;
  revocations.replace(1n, [
    { identity: loginRevocationName('user/alice', issuedAtMs), beforeMs: issuedAtMs + 1, reason: 'logged out' },
  ]);
  // Certificate issue times have a resolution of one second.
  assert.notEqual(revocations.find('user/alice', 1_790_000_000_000), undefined);
  assert.equal(revocations.find('user/alice', 1_789_999_999_000), undefined);
  assert.equal(revocations.find('user/alice', 1_790_000_001_000), undefined);
});
