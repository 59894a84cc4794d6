import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createTcpServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import { Connection, SocketSide } from '@xylem/connection';
import { GrpcServer } from './server.ts';
import { openLane } from './lanes.ts';
import type { OpenLane } from './lanes.ts';
import { makeWorld, SERVER_NAME } from './testing/pair.ts';

const world = await makeWorld();

test('a lane relayed over another lane is TLS within TLS, and carries messages both ways', async (t) => {
  const arrived = Promise.withResolvers<OpenLane>();
  const inner = new GrpcServer({ tls: world.serverTls, services: [], onLane: arrived.resolve });
  const outer = new GrpcServer({
    tls: world.serverTls,
    services: [],
    onLane: ({ lane }) => void lane.next(5_000).then(() => inner.inject(lane.release(), 'relayed')),
  });
  const address = `127.0.0.1:${await outer.listen('127.0.0.1:0')}`;
  const pass = async (socket: Socket): Promise<void> => {
    const { lane } = await openLane({ address, tls: world.clientTls, serverName: SERVER_NAME });
    lane.send({ $case: 'relay', value: { source: 'test', lane: true, page: false } });
    void new Connection(new SocketSide(socket), new SocketSide(lane.release()));
  };
  const relay = createTcpServer({ allowHalfOpen: true }, (socket) => void pass(socket)).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  t.after(async () => {
    relay.close();
    await Promise.all([inner.close(0), outer.close(0)]);
  });
  const port = (relay.address() as AddressInfo).port;
  const { lane } = await openLane({ address: `127.0.0.1:${port}`, tls: world.clientTls, serverName: SERVER_NAME });
  const far = await arrived.promise;
  lane.send({ $case: 'relay', value: { source: 'inner', lane: false, page: false } });
  const message = await far.lane.next(5_000);
  assert.equal(message?.$case, 'relay');
  lane.close();
});

test("a client's hello fits into one packet", async (t) => {
  const hello = Promise.withResolvers<number>();
  const server = createTcpServer((socket) => {
    socket
      .on('error', () => undefined)
      .once('data', ({ length }) => {
        hello.resolve(length);
        socket.destroy();
      });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await assert.rejects(openLane({ address, tls: world.clientTls, serverName: 'p1.xylem.internal' }));
  // Of 1,500 bytes in Ethernet's packets TCP leaves 1,448.
  assert.ok((await hello.promise) <= 1_448, `${await hello.promise} bytes`);
});

test('an address that is silent does not hold up the next one', async (t) => {
  const silent = createTcpServer(() => undefined).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const server = new GrpcServer({ tls: world.serverTls, services: [], onLane: () => undefined });
  const port = await server.listen('127.0.0.1:0');
  const left = new Promise((resolve) => silent.once('connection', (socket) => socket.resume().once('close', resolve)));
  t.after(async () => {
    silent.close();
    await server.close(0);
  });
  const address = [`127.0.0.1:${(silent.address() as AddressInfo).port}`, `127.0.0.1:${port}`];
  const startedAt = performance.now();
  const { lane } = await openLane({ address, tls: world.clientTls, serverName: SERVER_NAME, timeoutMs: 60_000 });
  assert.ok(performance.now() - startedAt < 10_000);
  lane.close();
  await left;
});
