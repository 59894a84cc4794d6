import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { peek } from './peek.ts';

test('inspects and puts back all chunks that had arrived before the call', async () => {
  const stream = new PassThrough();
  for (const chunk of 'abcdefgh') stream.write(chunk);
  const result = await peek(stream, { deadlineMs: WAIT_MS, maxBytes: 100 }, (bytes) =>
    bytes.length < 8 ? { kind: 'more' } : { kind: 'seen', value: bytes.toString() },
  );
  assert.deepEqual(result, { kind: 'seen', value: 'abcdefgh' });
  assert.equal(stream.readableLength, 8);
});
