import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { serveNamedConnection } from './named-connection.ts';

const HOST = 'web.berlin.xylem.internal';

test('a request from another origin is not sent as early data', async () => {
  for (const [origin, isSent] of [
    [HOST, true],
    ['example.com', false],
  ]) {
    const request = `POST / HTTP/1.1\r\nHost: ${HOST}\r\nOrigin: http://${origin}\r\nContent-Length: 0\r\n\r\n`;
    const [program, socket] = duplexPair();
    const sent = [];
    const dial = async (_target, { earlyData }) => {
      earlyData((bytes) => sent.push(String(bytes)));
      await nextTurn();
      throw new Error('the node is down');
    };
    const session = { profile: { suffix: 'xylem.internal' }, dial, failed: () => undefined, refuse: () => false };
    program.end(request);
    await serveNamedConnection(HOST, 80, socket, { sessions: [session], origins: [] });
    assert.deepEqual(sent, isSent ? [request] : []);
    assert.match(await text(program), isSent ? /the node is down/ : /blocked a cross-origin request/);
  }
});
