import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeMembershipRecord } from './records.ts';
import { MemberRequestHandler } from './requests.ts';

const txn = (succeeded: boolean, ...steps: unknown[]) => ({
  status: 'done',
  header: { revision: 9n },
  result: { type: 'txn', succeeded, steps },
});
const claim = (nonce: string, incarnation = 5n) => ({
  createRevision: 7n,
  value: encodeMembershipRecord({ agent: 'a1', nonce, incarnation }),
});
const MEMBER = { createRevision: 5n };
const UNKNOWN = { status: 'unknown' };
const EXPIRED = { status: 'failed', cause: 'lease-not-found' };

/** Handles a request of a root proxy with registration 5, to which the store answers with `outcome`. */
function handle(
  method: string,
  outcome: object,
  { pending = 0, ofLeaf = 0, claimCount = 0, tunnelsPerAgent, ...request } = {},
) {
  const [events, operations] = [[], []];
  const reactor = {
    config: { maxPendingPerSession: 2, maxClaimsPerLeaf: 3, tunnelsPerAgent },
    report: ({ type }) => events.push(`(${type})`),
    emit: ({ message: { type, token, cause, recorded } }) => events.push(type, token ?? cause ?? recorded ?? []),
  };
  const sessions = {
    request: (_, operation, done) => {
      operations.push(operation);
      done(outcome);
    },
    refuse: (_, cause) => events.push(cause),
    end: (_, cause) => events.push(cause),
    evict: () => events.push('evicted'),
  };
  const handler = new MemberRequestHandler(reactor, { claimsOf: () => ofLeaf, claimCount }, sessions);
  const member = { hello: { proxy: 'p1' }, incarnation: 5n, lease: { id: 1n } };
  handler[method]({ pending }, member, { leaf: 'berlin', agent: 'a1', nonce: 'n', token: 7n, ...request });
  return { events: events.flat().join(' '), operations, member };
}

test('a request succeeds only if the store says so', () => {
  for (const [method, outcome, expected] of [
    ['record', txn(true), '(claimed) claimRecorded 9'],
    ['record', txn(false, claim('n'), MEMBER), '(claimed) claimRecorded 7'],
    ['record', txn(false, claim('other'), MEMBER), 'claimRefused held'],
    ['record', txn(false, claim('n', 4n), MEMBER), 'claimRefused held'],
    ['record', txn(false, { value: 'damaged' }, MEMBER), 'claimUnknown'],
    ['record', txn(false, undefined, { createRevision: 6n }), 'claimRefused stale-incarnation evicted'],
    ['record', EXPIRED, 'claimRefused stale-incarnation evicted'],
    ['record', UNKNOWN, 'claimUnknown'],
    ['release', txn(true), '(released) claimReleased'],
    ['release', txn(false), 'claimReleased'],
    ['release', UNKNOWN, 'releaseUnknown'],
    ['drain', txn(true), '(drained) drainAnswered true'],
    ['drain', txn(false), 'evicted'],
    ['drain', UNKNOWN, 'drainAnswered false'],
    ['leave', { status: 'done' }, '(left) left answered'],
    ['leave', EXPIRED, '(left) left answered'],
    ['leave', UNKNOWN, 'store-unavailable'],
  ])
    assert.equal(handle(method, outcome).events, expected);
});

test('every write is conditional on the registration or the token', () => {
  for (const [method, revisions] of Object.entries({ record: [0n, 5n], release: [7n], drain: [5n] }))
    assert.deepEqual(
      handle(method, UNKNOWN).operations[0].compares.map(({ equals }) => equals),
      revisions,
    );
});

test('a malformed request, or one over a limit, does not reach the store', () => {
  for (const [method, request, expected] of [
    ['record', { nonce: 'n'.repeat(128), pending: 1, ofLeaf: 2, claimCount: 99_999 }, 'written'],
    ['record', { leaf: 'a/b' }, 'invalid'],
    ['record', { agent: 'a/b' }, 'invalid'],
    ['record', { nonce: '' }, 'invalid'],
    ['record', { nonce: 'n'.repeat(129) }, 'invalid'],
    ['record', { pending: 2 }, 'claimUnknown'],
    ['record', { ofLeaf: 3 }, 'claimUnknown'],
    ['record', { claimCount: 100_000 }, 'claimUnknown'],
    ['record', { claimCount: 100_000, tunnelsPerAgent: 2 }, 'written'],
    ['release', { leaf: 'a/b' }, 'invalid'],
    ['release', { pending: 2 }, 'releaseUnknown'],
  ]) {
    const { events, operations } = handle(method, txn(true), request);
    assert.equal(operations.length > 0 ? 'written' : events, expected, JSON.stringify(request));
  }
});

test('a member is marked as draining or leaving', () => {
  assert.equal(JSON.parse(handle('drain', txn(true)).member.record.value).draining, true);
  assert.equal(handle('leave', UNKNOWN).member.leaving, true);
});
