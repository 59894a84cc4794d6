import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explain, findExplanation, formatExplanation, suggest } from './remedy.ts';

test('the line for a terminal is derived from the cause and the remedies', () => {
  const cases = [
    [explain('it failed'), 'it failed'],
    [explain('it failed', '', 'try again'), 'it failed; try again'],
    [explain('no such user', suggest('see-users')), 'no such user; see: xylem users ls'],
    [explain('disabled', suggest('enable-user', 'bob', 'first')), 'disabled; first run: xylem users enable bob'],
    [explain('', suggest('sign-in', '', '', 'log in again: xylem login')), 'log in again: xylem login'],
  ] as const;
  for (const [explanation, line] of cases) assert.equal(formatExplanation(explanation), line);
});

test('only a whole explanation is read from a response', () => {
  const explanation = explain('no such user', suggest('see-users'));
  assert.deepEqual(findExplanation(JSON.parse(JSON.stringify({ explanation }))), explanation);
  const malformed = [undefined, 'text', { cause: 'a' }, { cause: 1, remedies: [] }, { cause: 'a', remedies: [{}] }];
  for (const each of malformed) assert.equal(findExplanation({ explanation: each }), undefined);
  assert.equal(findExplanation(undefined), undefined);
});
