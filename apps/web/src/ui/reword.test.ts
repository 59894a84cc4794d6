import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PROBLEMS } from '@xylem/status/problems';
import { reword } from './reword.ts';

const CASES = [
  ['', ''],
  ['Loading…', 'Loading…'],
  ['no administrator would remain; make someone else one', 'No administrator would remain. Make someone else one.'],
  ['first warning\nsecond; did you mean ops?', 'First warning.\nSecond. Did you mean ops?'],
  ['web.berlin is closed; stg-db too; requireMfa is set', 'web.berlin is closed. stg-db too. requireMfa is set.'],
  ['the name "a; b" is invalid (too long; see above)', 'The name "a; b" is invalid (too long; see above).'],
  ['OFFLINE for 3m, last seen at p1', 'Offline for 3m, last seen at p1.'],
  ['your login has expired; run: xylem login', 'Your login has expired. Sign in again.'],
  ['user bob not found; see: xylem users ls', 'User bob not found. See Users.'],
  ['check the name with xylem ls, or ask', 'Check the name under Sites, or ask.'],
  ['to see whether it waits: xylem machines ls --pending', 'To see whether it waits, see Sites > Machines.'],
  ['if it is yours, run: xylem machines rm a/b', 'If it is yours, use “Remove machine” on the machine’s page.'],
  ['create a key with xylem apps share, and send it', 'Create a key with “Share” under Apps, and send it.'],
  ['they can run "xylem policy check a b.c" for details', 'They can use “Check access” under Policy for details.'],
  ['it stopped (if for good: xylem apps rm a.example)', 'It stopped (if for good, use “Remove” under Apps).'],
  ['remove one: xylem apps rm', 'Remove one: use “Remove” under Apps.'],
  ['admins: bob does not exist', 'admins: bob does not exist.'],
  // The web UI cannot do these.
  ['the root expires; replace it with: xylem ca rotate', 'The root expires. Replace it with: xylem ca rotate'],
  ['create one with: xylem tokens add --uses COUNT', 'Create one with: xylem tokens add --uses COUNT'],
  ['run: sudo xylem nodes add a=b:80; then retry', 'Run: sudo xylem nodes add a=b:80; then retry.'],
  ['the code has expired; run xylem login again', 'The code has expired. Run xylem login again.'],
  ['see https://example.com/a', 'See https://example.com/a'],
];

test('messages become sentences that name a button or view where there is one', () => {
  for (const [message, expected] of CASES) {
    assert.equal(reword(message), expected);
    assert.equal(reword(expected), expected, 'rewording twice changes nothing');
  }
});

test('Overview prescribes only commands that the web UI cannot replace', () => {
  const shown = Object.values(PROBLEMS).filter(({ omittedFrom }) => omittedFrom?.overview === undefined);
  const commands = shown.flatMap(({ remedy }) => reword(remedy).match(/(?<=xylem )[\w-]+(?: (?!on )[a-z]+)?/g) ?? []);
  const cliOnly = /^(?:server|doctor|notifications|ca|ssh-authority|api-keys|machines (?:replace|upgrade)|tokens add)/;
  assert.deepEqual(
    commands.filter((command) => !cliOnly.test(command)),
    [],
  );
});
