import assert from 'node:assert/strict';
import { test } from 'node:test';
import { REMEDY_COMMANDS, explain, suggest } from '@xylem/base';
import type { RemedyAction } from '@xylem/base';
import { listParts, toPlainText } from './remedies.ts';

const MISSING = explain('user bob not found', suggest('see-users'));

test('a remedy names a button or view, and a message without fields is shown as text', () => {
  const cases = [
    [MISSING, 'User bob not found. See Users.'],
    [Object.assign(new Error('for a terminal'), { explanation: MISSING }), 'User bob not found. See Users.'],
    [explain('', suggest('see-machines', '--pending', 'if it waits,')), 'If it waits, see Sites > Machines.'],
    [explain('it is down', 'start it', suggest('sign-in')), 'It is down. Start it. Sign in again.'],
    [explain('', suggest('add-second-factor')), 'Use “Add a passkey” under Your account.'],
    [explain('it expires', 'run: xylem ca rotate'), 'It expires. Run: xylem ca rotate'],
    [explain('', { ...suggest('see-users'), action: 'of-a-later-release' }), 'See: xylem users ls'],
    [new Error('user bob not found; see: xylem users ls'), 'User bob not found; see: xylem users ls'],
    ['web.berlin is closed', 'web.berlin is closed.'],
    ['see https://example.com/a', 'See https://example.com/a'],
    ['first warning\nsecond; did you mean ops?', 'First warning.\nSecond; did you mean ops?'],
    ['Loading…', 'Loading…'],
    ['', ''],
  ] as const;
  for (const [problem, text] of cases) assert.equal(toPlainText(problem), text);
  assert.deepEqual(listParts(MISSING).at(-2), { name: 'Users', path: '/administration/users' });
});

test('every view that an action names is in the menu', () => {
  const actions = Object.keys(REMEDY_COMMANDS) as RemedyAction[];
  const unlisted = actions.filter((action) => /undefined|Your account/.test(toPlainText(explain('', suggest(action)))));
  assert.deepEqual(unlisted, ['add-second-factor']);
});
