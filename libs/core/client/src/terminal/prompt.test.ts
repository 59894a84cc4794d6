import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { CommandError } from './exit.ts';
import { promptSecret, promptYesNo, readIfAttended } from './prompt.ts';

/** A fake keyboard that records whether echo is enabled. */
class Typist extends PassThrough {
  readonly isTTY = true;
  raw = false;

  setRawMode(raw: boolean): void {
    this.raw = raw;
  }
}

test('reads a secret without echo and applies backspaces', async () => {
  const keyboard = new Typist();
  const shown: string[] = [];
  const asked = promptSecret('password', (text) => shown.push(text), keyboard);
  assert.equal(keyboard.raw, true);
  for (const keys of ['corr', 'ext\u007f\u007f', 'ct hörse', '\r']) keyboard.write(keys);
  assert.equal((await asked).reveal(), 'correct hörse');
  assert.equal(keyboard.raw, false);
  assert.deepEqual(shown, ['password: ', '\n']);
});

test('two questions can be asked one after the other', async () => {
  const keyboard = new Typist();
  const first = promptSecret('password', () => undefined, keyboard);
  keyboard.write('one\r');
  assert.equal((await first).reveal(), 'one');
  const second = promptSecret('again', () => undefined, keyboard);
  keyboard.write('two\r');
  assert.equal((await second).reveal(), 'two');
});

test('rejects an interrupted or empty secret and restores the terminal', async () => {
  for (const keys of ['abc\u0003', '\r']) {
    const keyboard = new Typist();
    const asked = promptSecret('password', () => undefined, keyboard);
    keyboard.write(keys);
    await assert.rejects(asked, CommandError);
    assert.equal(keyboard.raw, false);
  }
});

test('y and yes agree; n, no and no answer decline', async () => {
  for (const [typed, expected] of [
    ['yes\n', true],
    ['YES \n', true],
    ['y\n', true],
    ['N\n', false],
    ['', false],
    ['\n', false],
  ] as const) {
    const answer = (): Promise<string> => Promise.resolve(typed);
    assert.equal(await promptYesNo('sure?', () => undefined, answer), expected, typed);
  }
});

test('an answer that is neither yes nor no is asked for again', async () => {
  const answers = ['ja\n', 'Y\n'];
  assert.equal(
    await promptYesNo(
      'sure?',
      () => undefined,
      () => Promise.resolve(answers.shift() ?? ''),
    ),
    true,
  );
  await assert.rejects(
    promptYesNo(
      'sure?',
      () => undefined,
      () => Promise.resolve('ja\n'),
    ),
    /expected yes or no/,
  );
});

test('a password from a terminal that does not send UTF-8 is refused', async () => {
  const keyboard = new Typist();
  const asked = promptSecret('password', () => undefined, keyboard);
  keyboard.write(Buffer.from('hörse\r', 'latin1'));
  await assert.rejects(asked, /password is not UTF-8 text/);
});

for (const [name, early, late, answer, echoed] of [
  ['no key in time gives no answer', '', 'no\r', undefined, ''],
  ['one key stops the timeout', 'n', 'o\r', 'no', 'no'],
  ['a key that types nothing stops the timeout', '\u007f', 'y\u007fn\r', 'n', 'y\b \bn'],
  ['Enter alone is an empty answer', '\r', '', '', ''],
  ['a control character is not echoed', '\u001b', '\r', '\u001b', '?'],
] as const)
  test(`at a prompt with a timeout, ${name}`, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const keyboard = new Typist();
    let shown = '';
    const asked = readIfAttended(keyboard, (text) => (shown += text), 30_000);
    t.mock.timers.tick(29_999);
    keyboard.write(early);
    await new Promise(setImmediate);
    t.mock.timers.tick(1);
    keyboard.write(late);
    assert.deepEqual([await asked, shown], [answer, echoed]);
  });
