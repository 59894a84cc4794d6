import assert from 'node:assert/strict';
import { test } from 'node:test';
import { quote, quoteAscii } from './quote.ts';

test('a quoted value is marked as cut only if it exceeds the limit', () => {
  assert.equal(quote('abc', 3), '"abc"');
  assert.equal(quote('abcd', 3), '"abc..."');
  assert.equal(quote([1, 2, 3], 4), '[1,2...');
  assert.equal(quote(undefined), 'nothing');
});

test('a quoted value cannot end its quotes, start a line or control a terminal', () => {
  assert.equal(quote('é"\n\x1b\x9b\u202e'), String.raw`"é\"\n\u001b\u{9b}\u{202e}"`);
  assert.equal(quote(['\u202e']), String.raw`["\u{202e}"]`);
});

test('quoteAscii reveals a look-alike letter', () => {
  assert.equal(quoteAscii('\u0430dmin'), '"\\u0430dmin"');
});
