import assert from 'node:assert/strict';
import { test } from 'node:test';
import { scaleToHeap } from '../../store/v8-heap.ts';
import { findUserExcess, measureAdditions, measureUsers } from './user-capacity.ts';

const MIB = 2 ** 20;

test('only a change that adds users or groups beyond the limit is refused', () => {
  const cases = [
    [90, 10, false],
    [90, 11, true],
    [200, 1, true],
    [200, 0, false],
    [200, -1, false],
  ] as const;
  for (const [held, added, isRefused] of cases)
    assert.equal(findUserExcess(held, added, 100) !== undefined, isRefused, `${held} + ${added}`);
});

test('a change that removes access is no addition', () => {
  const policy = `rules:
  - { name: all, allow: [group:ops], sites: ['*'], nodes: ['*'] }
  - { name: out, deny: [group:suspended], sites: ['*'], nodes: ['*'] }`;
  const before = { groups: ['dev'], sshKeys: ['old'] };
  const cases = [
    [{ groups: ['dev', 'ops'] }, true],
    [{ groups: ['dev', 'ops', 'suspended'] }, true],
    [{ groups: ['dev', 'suspended'] }, false],
    [{ groups: ['dev', 'ops'], disabled: true }, false],
    [{ groups: ['former-staff'] }, false],
    [{ sshKeys: ['replacement'] }, false],
  ] as const;
  for (const [change, isAddition] of cases)
    assert.equal(
      measureAdditions([[before, { ...before, ...change }]], policy) > 0,
      isAddition,
      JSON.stringify(change),
    );
  assert.ok(measureAdditions([[undefined, before]]) > 0);
  assert.ok(measureAdditions([[before, undefined]]) < 0);
});

test('groups from single sign-on count like assigned ones', () => {
  const [groups, bare] = [['dev', 'ops'], { groups: [], sshKeys: [] }];
  assert.equal(measureUsers([{ ...bare, external: { groups } }]), measureUsers([{ ...bare, groups }, undefined]));
  assert.ok(measureUsers([{ ...bare, groups }]) > measureUsers([bare]));
});

test('a limit grows with the heap, and never falls', () => {
  assert.deepEqual(
    [128, 259, 524, 4_144].map((heap) => scaleToHeap(10, heap * MIB)),
    [10, 10, 20, 160],
  );
});
