import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClaimTable } from './claim-table.ts';

function createTable() {
  const table = new ClaimTable();
  const [a, b, c] = ['a', 'b', 'c'].map((id) => ({ id, leaf: 'berlin', phase: { kind: 'waiting' } }));
  table.occupy(a);
  table.enqueue(b);
  table.enqueue(c);
  return { table, a, b, c };
}

test('only the holder frees a claim, and standbys keep their order', () => {
  for (const [leaving, expected] of [
    [['a'], [true, undefined, 'b', 2]],
    [
      ['b', 'b'],
      [false, 'a', 'c', 1],
    ],
    [
      ['b', 'c'],
      [false, 'a', undefined, 0],
    ],
    [
      ['a', 'b', 'c', 'a'],
      [false, undefined, undefined, 0],
    ],
  ]) {
    const { table, ...tunnels } = createTable();
    const isFreed = leaving.map((id) => table.vacate(tunnels[id])).at(-1);
    assert.deepEqual(
      [isFreed, table.holder('berlin')?.id, table.nextStandby('berlin')?.id, table.standbyCount('berlin')],
      expected,
    );
  }
});

test('a second holder, and phases that contradict the table, are detected', () => {
  const { table, a, b, c } = createTable();
  table.check([a, b, c, { leaf: 'tokyo', phase: { kind: 'waiting' } }]);
  assert.throws(() => table.occupy(b), /because a holds it/);
  assert.throws(() => table.enqueue(b), /already a standby/);
  assert.throws(() => table.check([a, { ...a }]), /contradicts the claim table/);
  assert.throws(() => table.check([a, { ...b }]), /contradicts the standby queue/);
  assert.throws(() => table.check([b, c]), /held by a closed tunnel/);
  table.vacate(a);
  table.check([b, c]);
  table.occupy(b);
  assert.equal(table.nextStandby('berlin'), c);
});
