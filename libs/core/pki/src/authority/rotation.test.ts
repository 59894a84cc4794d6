import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { decodeTrust, encodeRecord } from './records.ts';
import {
  activeRoot,
  findRotationBlockers,
  createInitialTrust,
  needsNewRoot,
  rollBackRotation,
  advanceRotation,
  trustPem,
  trustedRoots,
} from './rotation.ts';
import type { NewRoot } from './rotation.ts';
import type { IdentityRecord, TrustRecord } from './types.ts';

const NOW = 1_790_000_000_000;
const HOUR_MS = 3_600_000;

function root(name: string): NewRoot {
  return { fingerprint: name, pem: `${name}\n`, key: `key of ${name}`, notAfterMs: NOW };
}

function names(trust: TrustRecord): readonly string[] {
  return trustedRoots(trust).map(({ fingerprint }) => fingerprint);
}

function record(
  identity: string,
  rootName: string,
  trust: number,
  change: Partial<IdentityRecord> = {},
): IdentityRecord {
  return {
    identity,
    generation: 1,
    key: 'k',
    previousKey: '',
    issuedAtMs: NOW,
    notAfterMs: NOW + HOUR_MS,
    root: rootName,
    trust,
    address: '',
    revoked: undefined,
    ...change,
  };
}

function members(...args: Parameters<typeof findRotationBlockers>): readonly string[] {
  const { members: those, users } = findRotationBlockers(...args);
  assert.deepEqual(users, []);
  return those;
}

test('trusts the new root before it signs, and removes the old root last', () => {
  const steady = createInitialTrust(root('A'));
  const trusted = advanceRotation(steady, root('B'));
  const signing = advanceRotation(trusted, undefined);
  const done = advanceRotation(signing, undefined);
  const seen = [steady, trusted, signing, done].map((trust) => [
    trust.phase,
    trust.generation,
    activeRoot(trust).fingerprint,
    names(trust).join(''),
  ]);
  assert.deepEqual(seen, [
    ['steady', 1, 'A', 'A'],
    ['trusted', 2, 'A', 'AB'],
    ['signing', 3, 'B', 'BA'],
    ['steady', 4, 'B', 'B'],
  ]);
  assert.equal(trustPem(signing), 'B\nA\n');
  assert.ok(needsNewRoot(done) && !needsNewRoot(trusted));
});

test('can be rolled back in every phase but the last', () => {
  const signing = advanceRotation(advanceRotation(createInitialTrust(root('A')), root('B')), undefined);
  const back = [signing];
  for (let last = rollBackRotation(signing); last !== undefined; last = rollBackRotation(last)) back.push(last);
  const seen = back.map((trust) => [trust.phase, trust.generation, names(trust).join('')]);
  assert.deepEqual(seen, [
    ['signing', 3, 'BA'],
    ['trusted', 4, 'AB'],
    ['steady', 5, 'A'],
  ]);
});

test('lists the identities that a step would lock out, sorted', () => {
  const trusted = advanceRotation(createInitialTrust(root('A')), root('B'));
  const fleet = [record('proxy/p2', 'A', 1), record('proxy/p1', 'A', 1), record('registry/r1', 'A', 2)];
  assert.deepEqual(members(trusted, fleet, 'forward', NOW), ['proxy/p1', 'proxy/p2']);
  assert.deepEqual(members(trusted, fleet, 'back', NOW), []);
  const signing = advanceRotation(trusted, undefined);
  const moved = [record('proxy/p1', 'B', 3), record('proxy/p2', 'A', 3), record('registry/r1', 'B', 2)];
  assert.deepEqual(members(signing, moved, 'forward', NOW), ['proxy/p2', 'registry/r1']);
  assert.deepEqual(members(signing, moved, 'back', NOW), []);
  const undone = rollBackRotation(signing);
  assert.ok(undone !== undefined);
  assert.deepEqual(members(undone, moved, 'back', NOW), ['proxy/p1', 'registry/r1']);
});

test('a service that is switched off blocks a step, and a revoked one does not', () => {
  const trusted = advanceRotation(createInitialTrust(root('A')), root('B'));
  const revoked = { atMs: NOW, reason: '' };
  const gone = [record('proxy/p1', 'A', 1, { notAfterMs: NOW - HOUR_MS }), record('proxy/p2', 'A', 1, { revoked })];
  assert.deepEqual(members(trusted, gone, 'forward', NOW), ['proxy/p1']);
});

test('lists users separately, with the latest expiry of their outdated certificates', () => {
  const trusted = advanceRotation(createInitialTrust(root('A')), root('B'));
  const fleet = [
    record('proxy/p1', 'A', 1),
    record('user/bob', 'A', 1, { notAfterMs: NOW + 5 * HOUR_MS }),
    record('user/alice', 'A', 2),
    record('user/alice', 'A', 1, { notAfterMs: NOW + 3 * HOUR_MS }),
    record('user/carol', 'A', 2),
    record('user/carol', 'A', 1, { notAfterMs: NOW - HOUR_MS }),
  ];
  const left = findRotationBlockers(trusted, fleet, 'forward', NOW);
  assert.deepEqual([left.members, left.users], [['proxy/p1'], ['user/alice', 'user/bob']]);
  assert.equal(left.usersUntilMs, NOW + 5 * HOUR_MS + 60_000);
  assert.deepEqual(findRotationBlockers(trusted, fleet, 'forward', left.usersUntilMs).users, []);
});

test('no sequence of steps locks out an identity that keeps renewing', async () => {
  const move = fc.constantFrom('forward', 'back', 'renew', 'renew-all');
  await fc.assert(
    fc.property(fc.array(fc.tuple(move, fc.nat(3)), { maxLength: 60 }), (moves) => {
      let trust = createInitialTrust(root('r0'));
      let made = 0;
      const fleet = ['a', 'b', 'c', 'd'].map((name) => ({
        record: record(name, 'r0', 1),
        trusts: new Set(['r0']),
      }));
      const renew = (index: number): void => {
        const member = fleet[index];
        if (member === undefined) return;
        member.record = record(member.record.identity, activeRoot(trust).fingerprint, trust.generation);
        member.trusts = new Set(names(trust));
      };
      for (const [kind, index] of moves) {
        if (kind === 'renew') renew(index);
        else if (kind === 'renew-all') fleet.forEach((_member, each) => renew(each));
        else {
          const records = fleet.map((member) => member.record);
          if (members(trust, records, kind, NOW).length > 0) continue;
          if (kind === 'forward' && needsNewRoot(trust)) made += 1;
          const next = kind === 'forward' ? advanceRotation(trust, root(`r${made}`)) : rollBackRotation(trust);
          if (next !== undefined) {
            assert.ok(next.generation >= trust.generation);
            trust = next;
          }
        }
        assert.deepEqual(decodeTrust(encodeRecord(trust)), trust);
        // A registry with a fresh certificate and every member must accept each other.
        for (const { record: own, trusts } of fleet) {
          assert.ok(names(trust).includes(own.root), `${own.identity} is refused`);
          assert.ok(trusts.has(activeRoot(trust).fingerprint), `${own.identity} refuses`);
        }
        for (const one of fleet) for (const other of fleet) assert.ok(one.trusts.has(other.record.root), 'two members');
      }
    }),
    { numRuns: 500 },
  );
});
