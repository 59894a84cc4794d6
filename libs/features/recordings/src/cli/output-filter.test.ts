import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OutputFilter, PlainTextFilter } from './output-filter.ts';

const HOSTILE = {
  clipboard: '\x1b]52;c;QQ==\x07',
  title: '\x1b]0;title\x1b\\',
  hyperlink: '\x1b]8;;file:///x\x1b\\',
  'title report': '\x1b[21t',
  'cursor report': '\x1b[6n',
  'device attributes': '\x1b[c\x1bZ\x05',
  'setting request': '\x1bP$qm\x1b\\',
  'mouse reporting': '\x1b[?1000h',
  'key modifiers': '\x1b[>4;2m',
  'scrollback erasure': '\x1b[3J',
  '8-bit forms': '\x9d52;c;QQ==\x9c\x9b6n',
  'right-to-left override': '\u202e',
};

function filterPieces(filter: Pick<OutputFilter, 'write'>, pieces: Iterable<string>): string {
  return Array.from(pieces, (piece) => filter.write(piece)).join('');
}

test('A183: a sequence that does more than draw is dropped, however it is split', () => {
  for (const [name, sequence] of Object.entries(HOSTILE))
    for (const pieces of [[`a${sequence}b`], `a${sequence}b`])
      for (const filter of [new OutputFilter(), new PlainTextFilter()])
        assert.equal(filterPieces(filter, pieces), 'ab', name);
});

test('A183: dropping one sequence does not join its neighbours into another', () => {
  for (const inner of ['\x00', '\x1b[6n', '\x1b]0;x\x07'])
    assert.equal(new OutputFilter().write(`\x1b${inner}]52;c;QQ==\x07`), ']52;c;QQ==');
});

test('a control string that never ends hides no output', () => {
  assert.match(filterPieces(new OutputFilter(), ['\x1b]0;', 'x\r\n', 'rm -rf']), /x\r\nrm -rf$/);
  assert.match(filterPieces(new OutputFilter(), ['\x1bP', 'x'.repeat(5_000), 'rm -rf']), /^x{5000}rm -rf$/);
});

test('colours, cursor movements and the alternate screen pass, and are undone at the end', () => {
  const [filter, drawing] = [new OutputFilter(), '\x1b[?1049h\x1b[2J\x1b[3;4H\x1b[1;38;5;196mred\x1b[K\r\n'];
  assert.equal(filterPieces(filter, drawing), drawing);
  assert.match(filter.restore(), /^\x1b\[\?1049l.*\x1b\[0m/);
});

test('plain text keeps what a carriage return or a backspace would hide', () => {
  const filter = new PlainTextFilter();
  const text = filter.write('\x1b[31mrm -rf /\x1b[0m\r\x1b[Kls\r\ncar\b \bt');
  assert.equal(text + filter.end(), 'rm -rf /\nls\ncar⌫t\n');
});
