import assert from 'node:assert/strict';
import { createServer as createTcpServer } from 'node:net';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { HTTP2_PROTOCOL, TlsServer } from '@xylem/connection';
import { handleStream } from './handlers.ts';
import type { MessageStream } from './message-stream.ts';
import type { GrpcServer } from './server.ts';
import { waitForEvent, within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, startServer } from './testing/pair.ts';

/** Node's HTTP/2 implementation stops reading while a write is pending. See WIDE_WINDOW_BYTES. */

const world = await createGrpcFixture();
const BLOCK = Buffer.alloc(60_000);

/** Sends as fast as backpressure allows until the stream ends. */
async function pour(stream: MessageStream<Buffer, Buffer>): Promise<void> {
  let open = true;
  void stream.closed.then(() => {
    open = false;
  });
  while (open) if (!stream.send(BLOCK)) await stream.drained();
}

async function readAll(stream: MessageStream<Buffer, Buffer>): Promise<void> {
  const messages = stream[Symbol.asyncIterator]();
  while ((await messages.next()).done !== true);
}

const pourBack = handleStream<Buffer, Buffer>(Echo.stream, async (stream) => {
  void pour(stream);
  await readAll(stream);
});

test('twenty streams that are busy in both directions do not deadlock', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [pourBack] });
  const channel = await connectTo(t, world, { address });
  const received = Array.from({ length: 20 }, async () => {
    const stream = channel.stream(Echo.stream);
    void pour(stream);
    let bytes = 0;
    for await (const message of stream) {
      bytes += message.length;
      // This exceeds the kernel buffers and flow control windows combined.
      if (bytes > 2_000_000) break;
    }
  });
  await within(Promise.all(received), 'the progress of every stream', 60_000);
});

/** Intercepts raw connections, so that a test can break them below TLS. */
async function front(t: TestContext, grpc: GrpcServer): Promise<{ address: string; sockets: Socket[] }> {
  const sockets: Socket[] = [];
  const tls = new TlsServer(world.serverTls, [HTTP2_PROTOCOL], 10_000);
  const server = createTcpServer((socket) => {
    sockets.push(socket);
    void tls.accept(socket, 'front').then((secured) => grpc.serve(secured));
  });
  server.listen(0, '127.0.0.1');
  await waitForEvent(server, 'listening');
  t.after(() => server.close());
  const bound = server.address();
  assert.ok(bound !== null && typeof bound === 'object');
  return { address: `127.0.0.1:${bound.port}`, sockets };
}

for (const how of ['reset', 'closed'] as const) {
  test(`a connection that is ${how} while both ends have pending writes is reported as lost at both`, async (t) => {
    const atServer: Promise<unknown>[] = [];
    const { server } = await startServer(t, {
      tls: world.serverTls,
      services: [
        handleStream<Buffer, Buffer>(Echo.stream, async (stream) => {
          atServer.push(stream.closed);
          void pour(stream);
          await readAll(stream);
        }),
      ],
    });
    const { address, sockets } = await front(t, server);
    for (let round = 0; round < 5; round += 1) {
      const channel = await connectTo(t, world, { address });
      const streams = Array.from({ length: 10 }, () => channel.stream(Echo.stream));
      const ends = Promise.all(streams.map((stream) => stream.closed));
      const flowing = Promise.all(streams.map((stream) => stream[Symbol.asyncIterator]().next()));
      for (const stream of streams) void pour(stream);
      // Every stream has received data, so both ends are writing.
      await within(flowing, 'the first message of every stream');
      const raw = sockets.at(-1);
      if (how === 'reset') raw?.resetAndDestroy();
      else raw?.destroy();
      assert.equal((await within(channel.lost, 'the loss')).kind, 'broken');
      await within(ends, 'the end of every stream at the client');
      await within(Promise.all(atServer), 'the end of every stream at the server');
    }
  });
}

test('a server immediately detects that an idle client was killed', async (t) => {
  const ends: Promise<unknown>[] = [];
  const silent = handleStream<Buffer, Buffer>(Echo.stream, async (stream) => {
    ends.push(stream.closed);
    await readAll(stream);
  });
  const { server } = await startServer(t, { tls: world.serverTls, services: [silent] });
  const { address, sockets } = await front(t, server);
  const channels = await Promise.all(Array.from({ length: 20 }, () => connectTo(t, world, { address })));
  const opened = channels.map((channel) => {
    const stream = channel.stream(Echo.stream);
    stream.send(BLOCK);
    return stream;
  });
  while (ends.length < opened.length) await new Promise((resolve) => void setImmediate(resolve));
  for (const socket of sockets) socket.destroy();
  await within(Promise.all(ends), 'the end of every stream at the server', 2_000);
});
