import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { waitForEvent, within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, startServer } from './testing/pair.ts';
import { END_HEADERS, FRAME, frame } from './testing/raw-http2.ts';

/** A trusted server that misbehaves. Its channel is lost, but the process and other channels are unaffected. */

const GOAWAY = 0x7;
const world = await createGrpcFixture();
const many = (count: number, one: () => Buffer): Buffer => Buffer.concat(Array.from({ length: count }, one));

/** The end of the frame header with which a client begins its first call. */
const CALL_HEADERS = frame(FRAME.headers, END_HEADERS, 1).subarray(3);

/** Starts a server that sends its settings, waits for a call, then floods the client until it is disconnected. */
async function hostileServer(t: TestContext, batch: () => Buffer): Promise<string> {
  const { ca, cert, key } = world.serverTls.current();
  const sockets = new Set<TLSSocket>();
  const server = createServer({ ca, cert, key, requestCert: true, ALPNProtocols: ['h2'] }, (socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
    socket.resume();
    socket.write(frame(FRAME.settings, 0, 0));
    // A push is accepted only for an open call.
    socket.on('data', function untilCall(bytes: Buffer) {
      if (!bytes.includes(CALL_HEADERS)) return;
      socket.off('data', untilCall);
      void flood(socket, batch);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  return `127.0.0.1:${port}`;
}

async function flood(socket: TLSSocket, batch: () => Buffer): Promise<void> {
  const closed = waitForEvent(socket, 'close');
  for (let count = 0; count < 2_000 && !socket.destroyed; count += 1) {
    if (!socket.write(batch())) await Promise.race([waitForEvent(socket, 'drain'), closed]);
    await new Promise((resolve) => void setImmediate(resolve));
  }
}

/** A PUSH_PROMISE payload that reserves stream 2 for `GET https://a/`. */
const PROMISE = Buffer.from('00000002828784010161', 'hex');

const FLOODS: readonly (readonly [what: string, batch: () => Buffer])[] = [
  ['PING frames', () => many(1_000, () => frame(FRAME.ping, 0, 0, Buffer.alloc(8)))],
  ['SETTINGS frames', () => many(1_500, () => frame(FRAME.settings, 0, 0))],
  ['ORIGIN frames', () => many(20, () => frame(0x0c, 0, 0, Buffer.alloc(64)))],
  ['pushed streams', () => frame(FRAME.push, END_HEADERS, 1, PROMISE)],
  ['headers without end', () => frame(FRAME.headers, 0, 1, Buffer.alloc(8))],
  ['CONTINUATION frames', () => many(50, () => frame(FRAME.continuation, 0, 1, Buffer.alloc(64)))],
  ['random bytes', () => Buffer.alloc(4_096, 0xa5)],
];
for (const [what, batch] of FLOODS) {
  test(`A12: a root proxy that sends ${what} is dropped without affecting other channels`, async (t) => {
    const honest = await startServer(t, { tls: world.serverTls, services: [] });
    const other = await connectTo(t, world, { address: honest.address });
    const address = await hostileServer(t, batch);
    const channel = await connectTo(t, world, { address });
    channel.stream(Echo.stream);
    assert.equal((await within(channel.lost, 'the loss')).kind, 'broken');
    assert.notEqual(other.peer, undefined);
    assert.equal(await Promise.race([other.lost, Promise.resolve('kept')]), 'kept');
  });
}

test('A12: the client closes the connection if the server sends GOAWAY and never closes', async (t) => {
  const gone = Promise.withResolvers<void>();
  const options = { ...world.serverTls.current(), ALPNProtocols: ['h2'], allowHalfOpen: true };
  const server = createServer(options, (socket) => {
    t.after(() => socket.destroy());
    socket.write(frame(FRAME.settings, 0, 0));
    socket.once('data', () => socket.write(frame(GOAWAY, 0, 0, Buffer.alloc(8))));
    // Only a closed socket responds to further data with a reset.
    const ping = (): void =>
      void socket.write(frame(FRAME.ping, 0, 0, Buffer.alloc(8)), (error) => error ?? setImmediate(ping));
    socket.once('end', ping).on('error', () => gone.resolve());
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  await connectTo(t, world, { address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
  await within(gone.promise, 'the end of the connection');
});
