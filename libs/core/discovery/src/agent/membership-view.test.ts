import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { MembershipSnapshot } from '../shared/gossip.ts';
import { compareSnapshots, MAX_PROXIES, normaliseProxyRecords } from '../shared/gossip-view.ts';
import type { Incarnation, ProxyId } from '@xylem/base';
import { MembershipView } from './membership-view.ts';

const EXPIRY = 180_000;
const A = 'a' as ProxyId;
const B = 'b' as ProxyId;

function snapshot(revision: bigint, ids: readonly string[]): MembershipSnapshot {
  const proxies = ids.map((id) => ({
    id: id as ProxyId,
    incarnation: 1n as Incarnation,
    state: 'ready' as const,
  }));
  return { revision, proxies };
}

test('only a newer revision that omits a root proxy marks it as gone', () => {
  const knowledge = new MembershipView(EXPIRY);
  knowledge.receive(snapshot(10n, ['a', 'b']), 0);
  assert.equal(knowledge.receive(snapshot(9n, ['b']), 1), 'older');
  assert.equal(knowledge.verdict(A, 1).kind, 'ready');
  knowledge.receive(snapshot(11n, ['b']), 2);
  assert.equal(knowledge.verdict(A, 2).kind, 'gone');
  assert.deepEqual(knowledge.records(2), [B]);
});

test('entries expire unless repeated, and the next snapshot restores them', () => {
  const knowledge = new MembershipView(EXPIRY);
  knowledge.receive(snapshot(10n, ['a']), 0);
  assert.equal(knowledge.nextExpiry(0), EXPIRY + 1);
  assert.equal(knowledge.verdict(A, EXPIRY).kind, 'ready');
  assert.equal(knowledge.verdict(A, EXPIRY + 1).kind, 'expired');
  assert.deepEqual(knowledge.records(EXPIRY + 1), []);
  assert.equal(knowledge.receive(snapshot(10n, ['a']), EXPIRY + 2), 'advanced');
  assert.equal(knowledge.verdict(A, EXPIRY + 2).kind, 'ready');
});

test('a handshake newer than the snapshot counts until a snapshot supersedes it', () => {
  const knowledge = new MembershipView(EXPIRY);
  knowledge.receive(snapshot(10n, ['a']), 0);
  knowledge.recordHandshake(B, 15n as Incarnation, 1);
  assert.equal(knowledge.verdict(B, 1).kind, 'ready');
  knowledge.receive(snapshot(14n, ['a']), 2);
  assert.equal(knowledge.verdict(B, 2).kind, 'ready');
  knowledge.receive(snapshot(15n, ['a']), 3);
  assert.equal(knowledge.verdict(B, 3).kind, 'gone');
});

test('the first snapshot does not supersede an unregistered root proxy', () => {
  const knowledge = new MembershipView(EXPIRY);
  knowledge.recordHandshake(B, 0n as Incarnation, 1);
  knowledge.receive(snapshot(50n, ['a']), 2);
  assert.equal(knowledge.verdict(B, 2).kind, 'ready');
  assert.equal(knowledge.verdict(B, EXPIRY + 2).kind, 'gone');
});

test('handshake records are bounded and evicted oldest first', () => {
  const knowledge = new MembershipView(EXPIRY);
  for (let at = 0; at < MAX_PROXIES + 10; at += 1)
    knowledge.recordHandshake(`p${at}` as ProxyId, 0n as Incarnation, at);
  const known = knowledge.records(MAX_PROXIES + 10);
  assert.deepEqual(
    [known.length, known.includes('p9' as ProxyId), known.includes('p10' as ProxyId)],
    [MAX_PROXIES, false, true],
  );
});

const tricky = fc.constantFrom(0n, 1n, 2n, 3n, 2n ** 63n, 2n ** 64n - 1n);
/** Uses a small value range, so that equal revisions and duplicate IDs occur. */
const snapshots: fc.Arbitrary<MembershipSnapshot> = fc.record({
  revision: tricky,
  proxies: fc.array(
    fc.record({
      id: fc.constantFrom('a', 'b', 'c').map((id) => id as ProxyId),
      incarnation: tricky.map((value) => value as Incarnation),
      state: fc.constantFrom('ready', 'draining'),
    }),
    { maxLength: 5 },
  ),
});

test('any order, repetition or subset that includes the newest snapshot gives the same view', async () => {
  const input = fc
    .array(snapshots, { minLength: 1, maxLength: 8 })
    .chain((messages) => fc.tuple(fc.constant(messages), fc.shuffledSubarray([...messages, ...messages]), fc.nat()));
  const known = (messages: readonly MembershipSnapshot[]): unknown => {
    const knowledge = new MembershipView(EXPIRY);
    for (const message of messages) knowledge.receive(message, 0);
    return [knowledge.revision, knowledge.records(0).map((id) => knowledge.verdict(id, 0))];
  };
  await fc.assert(
    fc.property(input, ([messages, shuffled, where]) => {
      const normal = messages.map(({ revision, proxies }) => ({ revision, proxies: normaliseProxyRecords(proxies) }));
      const greatest = normal.reduce((a, b) => (compareSnapshots(a, b) >= 0 ? a : b));
      assert.deepEqual(known(shuffled.toSpliced(where % (shuffled.length + 1), 0, greatest)), known(messages));
    }),
    { numRuns: 1_000 },
  );
});

test('retains only the last membership after 100,000 rotations', () => {
  const knowledge = new MembershipView(EXPIRY);
  for (let round = 1; round <= 100_000; round += 1) {
    const revision = BigInt(round);
    knowledge.recordHandshake(`p${round}` as ProxyId, revision as Incarnation, round * 10);
    knowledge.receive(snapshot(revision, [`p${round}`, `p${round + 1}`]), round * 10);
  }
  assert.equal(knowledge.records(1_000_000).length, 2);
});

test('an unregistered root proxy is sought for 15 s after the membership changes without it', () => {
  const knowledge = new MembershipView(EXPIRY);
  knowledge.receive(snapshot(10n, ['a']), 0);
  knowledge.recordHandshake(B, 0n as Incarnation, 0);
  // While all registries are down, an agent receives only repeated gossip, so a repeat does not confirm the membership.
  knowledge.receive(snapshot(10n, ['a']), 45_000);
  assert.equal(knowledge.verdict(B, 90_000).kind, 'ready');
  knowledge.receive(snapshot(11n, ['a']), 90_000);
  knowledge.receive(snapshot(12n, ['a']), 100_000);
  assert.equal(knowledge.nextExpiry(100_000), 105_001);
  assert.equal(knowledge.verdict(B, 105_000).kind, 'ready');
  assert.equal(knowledge.verdict(B, 105_001).kind, 'gone');
  knowledge.recordHandshake(B, 0n as Incarnation, 110_000);
  assert.equal(knowledge.verdict(B, 200_000).kind, 'ready');
});

test('a repeated snapshot prolongs the view, and an older or invalid one does not', () => {
  for (const [message, expected] of [
    [snapshot(10n, ['a']), ['confirmed', EXPIRY + 6]],
    [snapshot(9n, ['a']), ['older', EXPIRY + 1]],
    [snapshot(11n, ['no name']), ['invalid', EXPIRY + 1]],
  ]) {
    const view = new MembershipView(EXPIRY);
    view.receive(snapshot(10n, ['a']), 0);
    assert.deepEqual([view.receive(message, 5), view.nextExpiry(EXPIRY)], expected);
    assert.equal(view.nextExpiry(EXPIRY + 6), undefined);
  }
});

test('the newest incarnation counts, whether a handshake or a snapshot reported it', () => {
  for (const [handshakes, expected] of [
    [[0n], 1n],
    [[12n], 12n],
    [[13n, 12n], 13n],
  ]) {
    const view = new MembershipView(EXPIRY);
    view.receive(snapshot(10n, ['a']), 0);
    for (const incarnation of handshakes) view.recordHandshake(A, incarnation, 0);
    assert.equal(view.verdict(A, 0).incarnation, expected);
  }
});

test('a membership change soon ends the handshake only of an unregistered root proxy', () => {
  for (const [incarnation, revisions, expected] of [
    [0n, [10n], [A, B]],
    [0n, [10n, 11n], [B]],
    [12n, [10n, 11n], [A, B]],
  ]) {
    const view = new MembershipView(EXPIRY);
    view.recordHandshake(A, incarnation, 0);
    for (const revision of revisions) view.receive(snapshot(revision, ['b']), 0);
    assert.deepEqual(view.records(15_001), expected);
  }
});

test('a superseded handshake is forgotten, in either order', () => {
  const view = new MembershipView(EXPIRY);
  view.recordHandshake(A, 5n, 0);
  view.receive(snapshot(10n, []), 1);
  assert.equal(view.nextExpiry(1), EXPIRY + 2);
  view.recordHandshake(A, 5n, 2);
  assert.equal(view.nextExpiry(EXPIRY + 2), undefined);
});
