import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { connect } from 'node:tls';
import { openTls } from './open-tls.ts';

async function listen(t: TestContext, serve: (socket: Socket) => void) {
  const server = createServer((socket) => serve(socket.on('error', () => undefined).resume()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => once(server.close(), 'close'));
  return `127.0.0.1:${server.address().port}`;
}

test('a handshake whose answer trickles in is not repeated', async (t) => {
  const sockets: Socket[] = [];
  const address = await listen(t, (socket) => {
    sockets.push(socket);
    // The header of a long handshake record.
    socket.write(Buffer.from([22, 3, 3, 16, 0]));
    const trickle = setInterval(() => socket.write('x'), 20);
    socket.once('close', () => clearInterval(trickle));
  });
  const dial = openTls({ address: [address, address], timeoutMs: 2_500 }, (socket) => connect({ socket }));
  await assert.rejects(dial, { reason: 'timeout' });
  assert.equal(sockets.filter(({ bytesRead }) => bytesRead > 0).length, 1);
});

test('the greeting that follows a late ClientHello is not blamed on the port', async (t) => {
  const address = await listen(t, (socket) =>
    setTimeout(() => socket.end('HTTP/1.1 408 Request Timeout\r\n\r\n'), 3_000),
  );
  await assert.rejects(
    openTls({ address, timeoutMs: 30_000 }, (socket) => connect({ socket })),
    /stopped waiting for the TLS handshake; is the link very slow/,
  );
});
