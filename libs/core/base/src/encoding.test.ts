import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeText } from './encoding.ts';

const TEXT = 'Gerät 🔑\r\n';
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

test('text is decoded by its BOM, which is dropped', () => {
  const marked = `\uFEFF${TEXT}`;
  for (const bytes of [Buffer.from(TEXT), Buffer.from(marked), utf16(marked), utf16(marked).swap16()])
    assert.equal(decodeText(bytes), TEXT);
});

test('bytes that would be misread are rejected, and the encoding is named', () => {
  assert.throws(() => decodeText(Buffer.from(TEXT, 'latin1')), /not UTF-8 text/);
  assert.throws(() => decodeText(utf16('key: value')), /UTF-16 without a BOM/);
  assert.throws(() => decodeText(utf16('\uFEFFkey').subarray(0, 5)), /not UTF-16LE text/);
  assert.throws(() => decodeText(Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0])), /UTF-32/);
});
