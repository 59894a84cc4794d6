import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ProxyId } from '@xylem/base';
import * as fc from 'fast-check';
import type { KeyValue, StoreEvent } from '@xylem/store/types';
import type { ClaimKey, MembershipAndClaims, ViewDelta } from '../proxy/registry-types.ts';
import { ClusterView } from './cluster-view.ts';

const MEMBER = JSON.stringify({
  nonce: 'n',
  peerAddress: 'h:1',
  tunnelAddress: 'h:2',
  software: '',
  draining: false,
});
const CLAIM = JSON.stringify({ agent: 'a', nonce: 'n', incarnation: '1' });
const KEYS = ['p1', 'p2', 'p3'].flatMap((proxy) => [
  `/xylem/v1/proxies/${proxy}`,
  `/xylem/v1/claims/berlin/${proxy}`,
  `/xylem/v1/claims/tokyo/${proxy}`,
]);

/** Applies writes and deletes, one revision each, and keeps `present` equal to what a list would return. */
function history(steps: readonly (readonly [number, boolean])[]): {
  readonly events: readonly StoreEvent[];
  readonly lists: readonly (readonly KeyValue[])[];
} {
  const present = new Map<string, KeyValue>();
  const events: StoreEvent[] = [];
  const lists: KeyValue[][] = [];
  for (const [index, [which, put]] of steps.entries()) {
    const key = KEYS[which % KEYS.length] ?? '';
    const modRevision = BigInt(index + 2);
    if (put) {
      const createRevision = present.get(key)?.createRevision ?? modRevision;
      const kv = { key, value: key.includes('claims') ? CLAIM : MEMBER, createRevision, modRevision, lease: 1n };
      present.set(key, kv);
      events.push({ type: 'put', kv });
    } else {
      present.delete(key);
      events.push({ type: 'delete', key, modRevision });
    }
    lists.push([...present.values()].sort((a, b) => (a.key < b.key ? -1 : 1)));
  }
  return { events, lists };
}

test('reports each step of a registration, however the watch batches its events', () => {
  const key = '/xylem/v1/proxies/p1';
  const put = (createRevision: bigint, modRevision: bigint, changes: object = {}): StoreEvent => {
    const value = JSON.stringify({ ...JSON.parse(MEMBER), ...changes });
    return { type: 'put', kv: { key, value, createRevision, modRevision, lease: 1n } };
  };
  const events: readonly StoreEvent[] = [
    put(2n, 2n),
    put(2n, 3n, { software: 'another' }),
    put(2n, 4n, { draining: true }),
    put(2n, 5n, { draining: true }),
    { type: 'delete', key, modRevision: 6n },
    put(7n, 7n),
    put(8n, 8n),
    { type: 'delete', key, modRevision: 9n },
  ];
  for (const batches of [[events], events.map((event) => [event])]) {
    const view = new ClusterView();
    assert.deepEqual(
      batches
        .flatMap((batch) => view.advance(batch, 0n).transitions)
        .map((each) => `${each.kind} ${each.registration.split(' ')[0]}`),
      ['joined 2', 'draining 2', 'left 2', 'joined 7', 'lost 7', 'joined 8', 'lost 8'],
    );
  }
});

function revisionOf(event: StoreEvent): bigint {
  return event.type === 'put' ? event.kv.modRevision : event.modRevision;
}

const key = (claim: { readonly leaf: string; readonly proxy: string }): string => `${claim.leaf}/${claim.proxy}`;

/** Returns the receiver's state after applying the delta. */
function applied(view: MembershipAndClaims, delta: ViewDelta): MembershipAndClaims {
  assert.deepEqual(view.revision, delta.from);
  const members = new Map<string, MembershipAndClaims['members'][number]>(
    view.members.map((member) => [member.record.id, member]),
  );
  for (const gone of delta.removedMembers) members.delete(gone);
  for (const member of delta.members) members.set(member.record.id, member);
  const claims = new Map(view.claims.map((claim) => [key(claim), claim]));
  for (const gone of delta.removedClaims) claims.delete(key(gone));
  for (const claim of delta.claims) claims.set(key(claim), claim);
  const sorted = <T>(map: Map<string, T>): T[] =>
    [...map].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, value]) => value);
  return { revision: delta.to, members: sorted(members), claims: sorted(claims) };
}

test('a view plus its deltas equals the final view, and watch and list agree at every revision', async () => {
  const steps = fc.array(fc.tuple(fc.nat(), fc.boolean()), { minLength: 1, maxLength: 40 });
  await fc.assert(
    fc.property(steps, fc.array(fc.nat(), { maxLength: 6 }), (script, cuts) => {
      const { events, lists } = history(script);
      const watching = new ClusterView();
      let received = watching.full(watching.revision);
      const members = new Set<ProxyId>();
      const claims = new Map<string, ClaimKey>();
      for (const [index, event] of events.entries()) {
        const changes = watching.advance([event], revisionOf(event));
        for (const proxy of changes.seenMembers) members.add(proxy);
        for (const [text, claim] of changes.claims) claims.set(text, claim);
        const listing = new ClusterView();
        listing.replace(lists[index] ?? [], revisionOf(event));
        assert.deepEqual(watching.full(watching.revision), listing.full(listing.revision));
        if (!cuts.some((cut) => cut % events.length === index) && index !== events.length - 1) continue;
        received = applied(received, watching.delta(received.revision, members, claims));
        members.clear();
        claims.clear();
      }
      assert.deepEqual(received, watching.full(watching.revision));
    }),
  );
});

test('a list after a gap changes exactly what differs', () => {
  const { lists } = history([
    [0, true],
    [1, true],
    [2, true],
    [0, false],
    [1, true],
  ]);
  const view = new ClusterView();
  view.replace(lists[2] ?? [], 4n);
  const changes = view.replace(lists[4] ?? [], 6n);
  assert.deepEqual([[...changes.members], [...changes.claims.keys()]], [['p1'], ['/xylem/v1/claims/berlin/p1']]);
});

test('treats malformed records and foreign keys as absent, and reports them once', () => {
  const junk = ['/xylem/v1/proxies/p1', '/xylem/v1/notes/of/somebody'].map((name) => ({
    key: name,
    value: 'junk',
    createRevision: 2n,
    modRevision: 2n,
    lease: 0n,
  }));
  const view = new ClusterView();
  assert.deepEqual(view.replace(junk, 2n).malformed, ['/xylem/v1/proxies/p1']);
  assert.deepEqual(view.replace(junk, 3n).malformed, []);
});

test('claims of each leaf cluster are counted', () => {
  const { events } = history([
    [1, true],
    [4, true],
    [2, true],
    [1, true],
    [4, false],
  ]);
  const view = new ClusterView();
  view.advance(events, 6n);
  const berlin = view.full(view.revision).claims.find(({ leaf }) => leaf === 'berlin');
  assert.ok(berlin !== undefined);
  assert.deepEqual([view.claimCount, view.claimsOf(berlin.leaf), view.members()], [2, 1, []]);
});

test('session changes are not visible to root proxies', () => {
  const view = new ClusterView();
  const own = { key: '/xylem/v1/proxies/p1', createRevision: 2n, lease: 1n };
  const put = (value: string, modRevision: bigint): StoreEvent => ({ type: 'put', kv: { ...own, value, modRevision } });
  assert.equal(view.advance([put(MEMBER, 2n)], 2n).seenMembers.size, 1);
  const attendance = { registry: 'r', boot: 'b', session: 's', address: 'a', since: 'now' };
  const attended = view.advance([put(JSON.stringify({ ...JSON.parse(MEMBER), attendance }), 3n)], 3n);
  assert.deepEqual([attended.members.size, attended.seenMembers.size], [1, 0]);
});

test('reports a root proxy as lost if its record disappears without a drain', () => {
  const own = { key: '/xylem/v1/proxies/p1', createRevision: 2n, lease: 1n };
  const put = (draining: boolean, revision: bigint): StoreEvent => {
    const value = JSON.stringify({ ...JSON.parse(MEMBER), draining });
    return { type: 'put', kv: { ...own, value, modRevision: revision } };
  };
  const gone = (modRevision: bigint): StoreEvent => ({ type: 'delete', key: own.key, modRevision });
  const view = new ClusterView();
  const lost = (events: readonly StoreEvent[], revision: bigint) => [...view.advance(events, revision).lostMembers];
  assert.deepEqual(lost([put(false, 2n)], 2n), []);
  assert.deepEqual(lost([gone(3n)], 3n), ['p1']);
  assert.deepEqual(lost([put(false, 4n), put(true, 5n), gone(6n)], 6n), []);
  assert.deepEqual(lost([put(false, 7n), gone(8n), put(false, 9n)], 9n), []);
});

test('lists the transitions between two lists', () => {
  const [member = '', claim = ''] = KEYS;
  const toKv = (name: string, value: string, createRevision = 1n): KeyValue[] => [
    { key: name, value, createRevision, modRevision: createRevision, lease: 1n },
  ];
  const ready = toKv(member, MEMBER);
  const draining = toKv(member, MEMBER.replace('false', 'true'));
  const cases: readonly (readonly [KeyValue[], KeyValue[], string])[] = [
    [[], ready, 'joined p1'],
    [ready, toKv(member, MEMBER.replace('h:1', 'h:3')), ''],
    [ready, draining, 'draining p1'],
    [draining, toKv(member, MEMBER.replace('false', 'true').replace('h:1', 'h:3')), ''],
    [draining, [], 'left p1'],
    [ready, [], 'lost p1'],
    [ready, toKv(member, MEMBER, 2n), 'lost p1, joined p1'],
    [toKv(claim, CLAIM), [], 'released p1 a'],
    [toKv(claim, CLAIM), toKv(claim, CLAIM.replace('"a"', '"b"'), 2n), 'released p1 a, claimed p1 b'],
  ];
  for (const [before, after, expected] of cases) {
    const view = new ClusterView();
    view.replace(before, 1n);
    const lines = view
      .replace(after, 2n)
      .transitions.map((each) => `${each.kind} ${each.proxy}${'agent' in each ? ` ${each.agent}` : ''}`);
    assert.equal(lines.join(', '), expected);
  }
});
