import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { encodeWebSocketFrame, WEBSOCKET_OPCODE } from '@xylem/net';
import { FrameInput } from './frames.ts';
import { WebSocketFraming } from './websocket.ts';

test('a text or binary message is unmasked from any offset, and its frame is left unchanged', async () => {
  for (const opcode of [WEBSOCKET_OPCODE.text, WEBSOCKET_OPCODE.binary]) {
    for (const size of [10, 200, 70_000]) {
      const text = Buffer.alloc(size, 'abcdefg');
      const sent = encodeWebSocketFrame(opcode, [Buffer.of(4), text], true);
      const input = new FrameInput(new PassThrough().end(sent));
      const { head, length, stream, decode } = await new WebSocketFraming().readClientFrame(input);
      const payload = await input.read(length);
      assert.equal(stream, 'resize');
      for (const at of [0, 1, 2, 3, 4]) assert.deepEqual(decode?.(payload.subarray(at), at), text.subarray(at));
      assert.deepEqual(Buffer.concat([head, payload]), sent);
    }
  }
});
