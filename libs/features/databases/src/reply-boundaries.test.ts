import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyBoundaries } from './reply-boundaries.ts';

test('an error is offered only between messages, however they are split', () => {
  for (const [protocol, first, second] of [
    ['postgres', 'D\0\0\0\x07abc', '1\0\0\0\x04'],
    ['mysql', '\x03\0\0\x01abc', '\0\0\0\x02'],
  ] as const) {
    const bytes = Buffer.from(first + second);
    for (let split = 1; split < bytes.length; split += 1) {
      const replies = new ReplyBoundaries(protocol);
      replies.push(bytes.subarray(0, split));
      assert.equal(replies.encodeError('denied', 'revoked') !== undefined, split === first.length);
      replies.push(bytes.subarray(split));
      assert.match(String(replies.encodeError('denied', 'revoked')), /xylem: revoked/);
    }
  }
});

test('no error follows a MySQL packet that continues', () => {
  const replies = new ReplyBoundaries('mysql');
  replies.push(Buffer.alloc(4 + 0xff_ff_ff, 0xff));
  assert.equal(replies.encodeError('denied', 'revoked'), undefined);
});
