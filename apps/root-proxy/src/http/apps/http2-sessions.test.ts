import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { MAX_HEAD_BYTES } from '@xylem/http-proxy';
import { AppHttp2Sessions } from './http2-sessions.ts';

test("the limit on headers applies to requests that are sent before the server's settings have arrived", async (t) => {
  const sessions = new AppHttp2Sessions();
  const server = createServer((socket) =>
    sessions.accept(socket, (exchange) => exchange.fail({ status: 404, text: '', headers: [] })),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = connect(`http://127.0.0.1:${server.address().port}`, { maxSendHeaderBlockLength: 2 * MAX_HEAD_BYTES });
  t.after(() => [client.destroy(), server.close()]);
  const statuses = [MAX_HEAD_BYTES / 1_024, 64].map(async (kibibytes) => {
    const request = client.request({ padding: Array.from({ length: kibibytes }, () => 'x'.repeat(1_024)) });
    return (await once(request.resume(), 'response'))[0][':status'];
  });
  assert.deepEqual(await Promise.all(statuses), [431, 404]);
});
