import assert from 'node:assert/strict';
import { test } from 'node:test';
import { followHandovers, signHandover } from './handover.ts';
import type { CaHandover } from './handover.ts';
import { createRootCa } from './root.ts';
import type { RootKey } from './root.ts';

const NOW = Date.now();
const LATER = NOW + 60_000;
const create = (): Promise<RootKey> => createRootCa('xylem.internal');
const [a, b, c, rogue] = await Promise.all([create(), create(), create(), create()]);
const ab = signHandover(a, b.fingerprint, LATER);
const bc = signHandover(b, c.fingerprint, LATER);

function follow(root: string, handovers: readonly CaHandover[], nowMs = NOW): string | undefined {
  return followHandovers([a.fingerprint], { root, handovers }, nowMs);
}

test('follows hand-overs in any order, also if they form a cycle', () => {
  assert.equal(follow(c.pem, [bc, ab]), c.pem);
  assert.equal(follow(c.pem, [ab, signHandover(b, a.fingerprint, LATER), bc]), c.pem);
});

test('A160: rejects a chain that is incomplete, forged, altered or expired', () => {
  const forged = signHandover({ ...a, key: rogue.key }, rogue.fingerprint, LATER);
  assert.equal(follow(c.pem, [bc]), undefined);
  assert.equal(follow(rogue.pem, [ab, bc]), undefined);
  assert.equal(follow(rogue.pem, [forged]), undefined);
  assert.equal(follow(rogue.pem, [{ ...forged, root: rogue.pem }]), undefined);
  assert.equal(follow(rogue.pem, [{ ...ab, successor: rogue.fingerprint }]), undefined);
  assert.equal(follow(b.pem, [ab], LATER + 1), undefined);
  assert.equal(follow(b.pem, [{ ...ab, notAfterMs: LATER + 2 }], LATER + 1), undefined);
  assert.equal(follow(b.pem, [signHandover(a, b.fingerprint, a.notAfterMs * 2)], a.notAfterMs + 1), undefined);
  assert.equal(follow('', [{ ...ab, root: 'x', signature: '' }]), undefined);
});

test('A160: trusts no certificate that is appended to the successor', () => {
  assert.equal(follow(`${b.pem}${rogue.pem}`, [ab]), b.pem);
});
