import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:http2';
import { test } from 'node:test';
import { HTTP2_SERVER_OPTIONS } from '@xylem/http-proxy';
import { SESSION_WINDOW_BYTES, StreamWindow } from './stream-window.ts';

const MIB = 1_048_576;

test('an upload continues while its window grows and shrinks, and the client has no credit at a shrink', async (t) => {
  const server = createServer(HTTP2_SERVER_OPTIONS).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect(`http://127.0.0.1:${server.address().port}`, { maxSessionMemory: 100 });
  t.after(() => [client.destroy(), server.close()]);
  client
    .request({ ':method': 'PUT' })
    .on('error', () => undefined)
    .end(Buffer.alloc(48 * MIB));
  const [stream] = await once(server, 'stream');
  const { session } = stream;
  session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  const [window, wanted, changes] = [new StreamWindow(session), [8 * MIB, MIB, 8 * MIB, MIB / 4], []];
  const timer = setInterval(() => {
    const [before, credit] = [window.bytes, session.state.localWindowSize];
    window.fit(2 * (wanted[changes.length] ?? before), true);
    if (window.bytes !== before) changes.push(window.bytes > before ? 'grown' : `shrunk at ${credit}`);
  }, 1);
  t.after(() => clearInterval(timer));
  let bytes = 0;
  await once(
    stream.on('data', (chunk) => (bytes += chunk.length)),
    'end',
  );
  assert.deepEqual([bytes, changes], [48 * MIB, ['grown', 'shrunk at 0', 'grown', 'shrunk at 0']]);
});
