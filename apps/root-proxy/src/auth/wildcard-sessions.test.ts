import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_WILDCARD_SESSIONS, WildcardSessionLimit } from './wildcard-sessions.ts';

test("a user's least recently used session is no longer renewed", () => {
  const dropped: string[] = [];
  const limit = new WildcardSessionLimit((key) => dropped.push(key));
  for (let index = 0; index < MAX_WILDCARD_SESSIONS; index += 1) limit.admit('alice', `pr-${index}`, 0);
  limit.admit('bob', 'other', 0);
  limit.admit('alice', 'pr-0', 0);
  assert.deepEqual(dropped, []);
  limit.admit('alice', 'one more', 0);
  assert.deepEqual(dropped, ['pr-1']);
});

test('a user who tries many names waits for new ones, and holds up nobody else', () => {
  const limit = new WildcardSessionLimit(() => undefined);
  const admitted = Array.from({ length: 1_000 }, (_, index) => limit.admit('alice', `pr-${index}`, 0));
  assert.equal(admitted.filter(Boolean).length, 200);
  assert.equal(limit.admit('alice', 'pr-199', 0), true);
  assert.equal(limit.admit('bob', 'other', 0), true);
  assert.equal(limit.admit('alice', 'pr-999', 1_000), true);
});
