import assert from 'node:assert/strict';
import { test } from 'node:test';
import { locatePolicyWarnings } from './locate-warnings.ts';
import { readPolicy } from './read-policy.ts';

test('each warning points at the line that causes it', () => {
  const text = `groups:
  empty one: [] # is empty
  dba:
    - alice
    - gone # was removed
admins:
  - alice
  - user:Zoe # does not exist
rules:
  - name: a.b # can never match
    allow:
      - alice
      - group:Night Shift # no user is in group
      - dba # there is a group
      - anonymous # matches no users
    leaves:
      - berlin
      - berln # no agent
    nodes: [db:80,443] # the port is not allowed
  - { name: none, deny: [everyone], leaves: ['*'], nodes: ['*'] }
  - name: old
    record: [alice]
    leaves: [berlin]
    nodes: [db]
    until: 2001-01-01T00:00:00Z # expired
`;
  const known = { users: new Set(['alice']), groups: new Set<string>(), leaves: new Set(['berlin']) };
  const outcome = readPolicy(text, { ...known, removedUsers: new Set(['gone']) });
  assert.ok(outcome.ok);
  const located = locatePolicyWarnings(text, outcome.warningsWithPaths);
  const comments = text.split('\n').map((line) => line.split(' # ')[1]);
  assert.equal(located.length, comments.filter(Boolean).length);
  for (const { line, message } of located)
    assert.ok(message.includes(comments[line - 1] ?? '\n'), `line ${line}: ${message}`);
});

test('the position of a warning does not depend on the words in a name', () => {
  const text = `admins: [alice]
rules:
  - name: r
    allow:
      - group:who is the only approver
    leaves: [berlin]
    nodes: [db]
`;
  const outcome = readPolicy(text);
  assert.ok(outcome.ok);
  assert.deepEqual(
    locatePolicyWarnings(text, outcome.warningsWithPaths).map(({ line }) => line),
    [5],
  );
});

test('a warning about the whole policy has no line', () => {
  const outcome = readPolicy('rules: []\n');
  assert.ok(outcome.ok);
  assert.deepEqual(
    locatePolicyWarnings('rules: []\n', outcome.warningsWithPaths).map(({ line }) => line),
    [0, 0],
  );
});
