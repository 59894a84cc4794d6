import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { watchStatus } from './watch.ts';

const fail = (status) => new CommandError(STATUS[status], status);

for (const [name, answers, printed, rows] of [
  ['a first failure ends the command', [fail('unavailable')], []],
  ['an unchanged status is printed once', ['a', 'a', 'b', fail('denied')], ['a\n', 'b\n']],
  [
    'so is one that another root proxy has answered',
    ['status from p1: a, membership revision 1', 'status from p2: a, membership revision 2', fail('denied')],
    ['status from p1: a, membership revision 1\n'],
  ],
  [
    'a tall status is cut',
    ['a\nb\nc\nd\n', fail('denied')],
    ['\u001b[H\u001b[Ja\nb\n2 more lines; run xylem status to see all\n'],
    4,
  ],
  ['a lost root proxy is reported', ['a', fail('unavailable'), 'a', fail('denied')], ['a\n', 'unavailable\n\n', 'a\n']],
  ['so is an overloaded one', ['a', fail('temporary'), fail('denied')], ['a\n', 'temporary\n\n']],
])
  test(name as string, async (t) => {
    t.mock.method(AbortSignal, 'timeout', () => AbortSignal.abort());
    const [left, output] = [answers.values(), []];
    const fetchText = async () => {
      const { value } = left.next();
      if (value instanceof Error) throw value;
      return value;
    };
    // Without a login there is no stream, as with a root proxy of 0.8.
    await assert.rejects(watchStatus({}, fetchText, { rows, out: (text) => output.push(text) }), answers.at(-1));
    assert.deepEqual(output, printed);
  });
