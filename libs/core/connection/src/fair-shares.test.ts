import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FairShares } from './fair-shares.ts';

const user = (name: string) => ({ name, isAnonymous: false });
const publication = (name: string) => ({ name, isAnonymous: true });

test('each user gets half of what is left of the reserve, and visitors get none', () => {
  const shares = new FairShares();
  const fill = (name: string) => Array.from({ length: 99 }).flatMap(() => shares.takeFromReserve(user(name)) ?? []);
  assert.equal(shares.takeFromReserve(publication('8080')), undefined);
  for (let count = 0; count < 64; count += 1) shares.take(user('busy'));
  const taken = ['busy', 'alice', 'bob', 'carol'].map(fill);
  assert.deepEqual(
    taken.map(({ length }) => length),
    [0, 32, 16, 8],
  );
  for (const share of [...taken, ...taken].flat()) share.release();
  assert.equal(fill('carol').length, 32);
});

test('a crowd gives way to another publication until both have as many, oldest first', () => {
  const shares = new FairShares();
  const closed: number[] = [];
  for (let index = 0; index < 10; index += 1)
    shares.take(publication('crowd'), 'berlin').allowEviction(() => closed.push(index));
  assert.equal(shares.evictFor(publication('crowd')), false);
  assert.equal(shares.evictFor(publication('other'), 'tokyo'), false);
  while (shares.evictFor(publication('other'), 'berlin')) shares.take(publication('other'));
  assert.deepEqual(closed, [0, 1, 2, 3, 4]);
});

test('a signed-in user is never evicted', () => {
  const shares = new FairShares();
  for (let count = 0; count < 10; count += 1) shares.take(user('alice')).allowEviction(() => assert.fail('evicted'));
  assert.equal(shares.evictFor(user('bob')), false);
});

test('the limit of one group evicts only visitors in that group', () => {
  const shares = new FairShares();
  const closed: string[] = [];
  for (const group of ['p1', 'p1', 'p1', 'p1', 'p2', 'p2', 'p2'])
    shares.take(publication('crowd'), group).allowEviction(() => closed.push(group));
  shares.evictFor(user('alice'), 'p2');
  assert.deepEqual(closed, ['p2', 'p2']);
});

test('load is shed from the largest crowd, and never from a slot that was released', () => {
  const shares = new FairShares();
  const closed: string[] = [];
  const slots = ['a1', 'b1', 'b2', 'b3', 'b4', 'c1'].map((name) => {
    const share = shares.take(publication(name[0]), 'berlin');
    if (name === 'b1') share.release();
    share.allowEviction(() => closed.push(name));
    return share;
  });
  slots[2].release();
  assert.equal(shares.evictFor(publication('a')), false, 'the two publications would only change places');
  slots[0].shedLoad();
  assert.deepEqual(closed, ['b3']);
});

test('closing one connection frees one slot of the reserve', () => {
  const shares = new FairShares();
  const fill = () => Array.from({ length: 99 }).flatMap(() => shares.takeFromReserve(user('alice')) ?? []);
  fill()[0].release();
  assert.equal(fill().length, 1);
});
