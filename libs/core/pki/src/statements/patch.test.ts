import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { applyStatementPatch, createStatementPatch } from './patch.ts';

const jws = (claims: object, header = 'h'): string =>
  `${header}.${Buffer.from(JSON.stringify(claims)).toString('base64url')}.${randomBytes(64).toString('base64url')}`;
const revoked = Array.from({ length: 1_000 }, (_, index) => [`user/é,,${index}`, 1e12 + index]);
const previous = jws({ iat: 1, rules: 'r'.repeat(5_000), revoked });

test('a patch rebuilds the exact statement, and holds only what has changed', () => {
  for (const list of [revoked, [['user/new', 5], ...revoked.slice(0, -3)], revoked.toSpliced(500, 1), []]) {
    const next = jws({ iat: 2, rules: 'r'.repeat(5_000), revoked: list });
    const patch = createStatementPatch(previous, next);
    assert.ok(patch !== undefined && JSON.stringify(patch.steps).length < 400);
    assert.equal(applyStatementPatch(previous, patch), next);
  }
});

test('a statement with another header is sent whole', () => {
  assert.equal(createStatementPatch(previous, jws({ revoked }, 'other')), undefined);
});

test('a patch that reaches beyond its base or expands beyond the size limit is refused', () => {
  const [signature, step] = [Buffer.alloc(64), { added: [], start: 0, count: 4_000 }];
  assert.equal(applyStatementPatch('', { signature, steps: [step] }), undefined);
  assert.equal(applyStatementPatch(previous, { signature, steps: Array(20_000).fill(step) }), undefined);
});
