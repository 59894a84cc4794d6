import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TextQuery } from './text-query.ts';
import { NO_PARTIAL_LINE, transcribe } from './visible-lines.ts';
import { extractVisibleText } from './visible-text.ts';

test('a search leads to when a command was entered, and to the start of a full-screen program', async () => {
  const events = [
    [9, 'o', 'bob@web:~$ '],
    [31, 'o', 'vi secrets'],
    [32, 'o', '\r\n'],
    [33, 'o', `\u001b[1;1Hpassword${'\u001b[2;1H~'.repeat(400)}`],
    [90, 'o', '\r\n'],
  ];
  const cast = Buffer.from(events.map((event) => JSON.stringify(event)).join('\n'));
  const { text } = await extractVisibleText(cast, NO_PARTIAL_LINE, true);
  const find = (words: string) => new TextQuery(words).find(text, 1)[0]?.seconds;
  assert.deepEqual([find('vi secrets'), find('password')], [32, 33]);
});

test('a transcript has the visible text, at the time at which each line was complete', async () => {
  const { lines, isCut } = await transcribe([
    [0, 'o', '\u001b[?2004h\u001b]0;bob@web: ~\u0007\u001b[3'],
    [1, 'o', '2m$\u001b(B\u001b[m lx\b\u001b[Ks'],
    [2, 'r', '80x24'],
    [3, 'o', '\r\n\r\n\u001b[1;1Htop\u001b[2;1H<b>\u202e'],
    [4, 'm', 'gap'],
    [5, 'o', 'end'],
  ]);
  assert.deepEqual(
    lines.map(({ seconds, text }) => `${seconds} ${text}`),
    ['3 $ ls', '3 top', '4 <b>', '4 [gap]', '5 end'],
  );
  assert.equal(isCut, false);
});

test('a transcript says that it is cut', async () => {
  const { lines, isCut } = await transcribe([[0, 'o', 'y\n'.repeat(200_001)]]);
  assert.deepEqual([lines.length, isCut], [200_000, true]);
});
