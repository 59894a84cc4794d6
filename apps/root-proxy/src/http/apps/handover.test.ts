import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answerLeave, beginHandover, nameOwner, noteOwnership, updatesOrphanedWorker } from './handover.ts';

const [ALICE, WORKER] = ['__Host-xylem-owner=alice', '__Host-xylem-worker=1'];
const [CACHE, ALL] = ['"cache"', '"cache", "storage"'];
const ORPHANED = '__Host-xylem-worker=orphaned';
const request = (cookie, headers = {}) => ({ path: '/', exchange: { method: 'GET', headers: { cookie, ...headers } } });
const values = (headers) => headers.map(([, value]) => value.split(';')[0]);

test('an entry clears an origin only if someone else owns it, or opened it before it had an owner', () => {
  for (const [cookie, user, followsOther, expected] of [
    [ALICE, 'alice', false, [ALICE]],
    [ALICE, 'alice', true, [ALICE]],
    [ALICE, 'bob', false, [ALICE, ALL]],
    [undefined, 'alice', false, [ALICE]],
    ['xylem-owner=bob', 'alice', false, [ALICE]],
    [undefined, 'bob', true, ['__Host-xylem-owner=unknown', ALL]],
  ])
    assert.deepEqual(values(beginHandover(request(cookie), user, followsOther)), expected);
});

test("a user's leaving clears storage only for another user who enters, or whom a service worker would serve", () => {
  for (const [cookie, notice, ...expected] of [
    [`${ALICE}; ${WORKER}`, 'next=', CACHE, ORPHANED],
    [`${ALICE}; ${WORKER}`, 'next=alice&entering', CACHE],
    [`${ALICE}; ${WORKER}`, 'next=bob', ALL, ORPHANED],
    [ALICE, 'next=bob', CACHE],
    [ALICE, 'next=bob&entering', ALL],
    [undefined, 'next=bob', CACHE],
  ])
    assert.deepEqual(values(answerLeave(request(cookie), new URLSearchParams(notice))), expected, notice);
});

test('a response adopts an origin without an owner, and notes a service worker', () => {
  assert.deepEqual(values(noteOwnership(request(undefined), 'alice')), [ALICE]);
  assert.deepEqual(values(noteOwnership(request(ALICE), 'alice')), []);
  assert.deepEqual(values(noteOwnership(request(ALICE, { 'service-worker': 'script' }), 'alice')), [WORKER]);
});

test('only the update of a worker whose user has left is answered with the last worker', () => {
  const update = { 'service-worker': 'script' };
  const requests = [
    request(ORPHANED, update),
    request('__Host-xylem=revoked', update),
    request(WORKER, update),
    request(ORPHANED),
  ];
  assert.deepEqual(requests.map(updatesOrphanedWorker), [true, true, false, false]);
});

test('a new user with an old name is another owner', () => {
  assert.notEqual(nameOwner({ user: 'alice', userId: '1' }), nameOwner({ user: 'alice', userId: '2' }));
});
