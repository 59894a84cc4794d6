import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findReversibleRemoval, isReturn } from './site-removals.ts';

const REMOVAL = { before: '100', removal: '200' };
const machine = (identity: string, more = {}) => ({
  identity,
  generation: 1,
  issuedAtMs: 150,
  revoked: { reason: '' },
  ...more,
});

for (const [name, machines, expected] of [
  ['the only machine', [machine('a1')], true],
  ['one of the removed machines', [machine('a1'), machine('a2')], true],
  ['a newcomer', [machine('a2')], false],
  ['a machine of an earlier site', [machine('a1', { issuedAtMs: 100 }), machine('a2')], false],
  ['a name that was revoked and never joined', [machine('a1', { generation: 0 }), machine('a2')], false],
  ['a machine whose site has an active one', [machine('a1'), machine('b1', { revoked: undefined })], false],
  ['a machine whose site had a newcomer', [machine('a1'), machine('b1', { issuedAtMs: 201 })], false],
] as const)
  test(`${name} ${expected ? 'undoes' : 'does not undo'} the removal of a site`, () =>
    assert.equal(isReturn('a1', machines, REMOVAL), expected));

test('a later removal without a record is final', () => {
  assert.equal(findReversibleRemoval('200', REMOVAL), REMOVAL);
  assert.equal(findReversibleRemoval('300', REMOVAL), undefined);
});
