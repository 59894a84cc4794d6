import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readNewPolicy, readPolicy } from './read-policy.ts';

test('a text is parsed once, and its warnings follow the names that each caller knows', () => {
  const text = 'admins: [alice]\nrules: [{ name: r, allow: [bob], sites: [berlin], nodes: [web] }]';
  const known = (...users: string[]) => ({ users: new Set(users), groups: new Set([]), leaves: new Set(['berlin']) });
  const [first, second] = [readNewPolicy(text, known('alice')), readPolicy(text, known('alice', 'bob'))];
  assert.ok(first.ok && second.ok);
  assert.equal(first.policy, second.policy);
  assert.deepEqual(
    [first.warnings, second.warnings],
    [['rule r: user bob does not exist yet; check the spelling'], []],
  );
});

test('a stored policy that was read before is still refused as a new one', () => {
  const text = 'rules: [{ name: r, deny: [bob], sites: [berlin], nodes: [db:5432,3306] }]';
  assert.deepEqual([readPolicy(text).ok, readNewPolicy(text).ok, readPolicy(text).ok], [true, false, true]);
});
