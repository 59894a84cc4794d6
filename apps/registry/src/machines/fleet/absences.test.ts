import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inventoryKey } from '@xylem/pki';
import { Absences } from './absences.ts';

const [GONE, MINUTE] = ['leaf/gone/agent/a', 60_000];

function create({ own = { presence: { distance: 1 } }, witness = { distance: 1 }, detail = '', claims = 1 } = {}) {
  const entries = new Map([
    [inventoryKey(GONE), { detail: 'lost', ...own }],
    [inventoryKey('leaf/other/agent/a'), { detail, presence: witness }],
  ]);
  const mirror = {
    get: (key) => JSON.stringify(entries.get(key)),
    range: () => [...entries].map(([key, entry]) => ({ key, value: JSON.stringify(entry) })),
    decode: (key) => entries.get(key),
  };
  return new Absences(mirror, { claimsOf: (leaf) => (leaf === 'other' ? claims : 0) });
}

for (const [name, state, minutes, limit, expected] of [
  ['beside a witness', {}, 11, 10, true],
  ['within its time', {}, 10, 10, false],
  ['before a witness would have been lost too', {}, 1, 0.25, false],
  ['while no machine is connected', { claims: 0 }, 600, 10, false],
  ['beside a machine that has left a connected site', { detail: 'lost' }, 600, 10, false],
  ["beside a machine on the server's own host", { witness: { distance: 0 } }, 600, 10, false],
  ['beside a metered machine', { witness: { distance: 2, isMetered: true } }, 600, 10, false],
  ['for more than a week', { claims: 0 }, 7 * 24 * 60 + 1, 10, true],
  ['after it said goodbye', { claims: 0, own: { presence: { wasStopped: true } } }, 0.3, 0.25, true],
  ['just after it said goodbye', { own: { presence: { wasStopped: true } } }, 0.25, 0.25, false],
]) {
  test(`a machine that is offline (${JSON.stringify(name)}) is ${expected ? 'removed' : 'kept'}`, () => {
    const absences = create(state);
    absences.advance([GONE], minutes * MINUTE);
    assert.equal(absences.exceeds(GONE, minutes * MINUTE, limit * MINUTE), expected);
  });
}

test('witnessed time adds up until the machine returns', () => {
  const absences = create();
  const results = [[GONE], [], [GONE], [GONE]].map((offline) => {
    absences.advance(offline, 6 * MINUTE);
    return absences.exceeds(GONE, 600 * MINUTE, 10 * MINUTE);
  });
  assert.deepEqual(results, [false, false, false, true]);
});
