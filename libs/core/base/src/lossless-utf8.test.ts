import assert from 'node:assert/strict';
import { isUtf8 } from 'node:buffer';
import { test } from 'node:test';
import { decodeLosslessUtf8, encodeLosslessUtf8, escapeInvalidBytes, LosslessUtf8Decoder } from './lossless-utf8.ts';

/** The bytes at which the rules of UTF-8 change. */
const EDGES = [0x41, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc1, 0xc2, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];

test('any bytes survive decoding, whole or one at a time, and valid ones decode as usual', () => {
  const extend = (starts: number[][]) => starts.flatMap((start) => EDGES.map((byte) => [...start, byte]));
  for (const bytes of extend(extend(extend(extend([[]])))).map((each) => Buffer.from(each))) {
    const text = decodeLosslessUtf8(bytes);
    assert.ok(bytes.equals(encodeLosslessUtf8(text)), bytes.toString('hex'));
    assert.equal(text === bytes.toString(), isUtf8(bytes));
    const decoder = new LosslessUtf8Decoder();
    assert.equal([...bytes].map((byte) => decoder.write(Buffer.of(byte))).join('') + decoder.end(), text);
  }
});

test('only invalid bytes are escaped', () => {
  const valid = '\uFEFF\uFFFD\u{10080}é';
  const text = decodeLosslessUtf8(Buffer.concat([Buffer.from(valid), Buffer.of(0xe9)]));
  assert.equal(escapeInvalidBytes(text), `${valid}\\xe9`);
});
