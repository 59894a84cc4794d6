import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer as createTcpServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Connection, Lane, SocketEndpoint, LANE_PROTOCOL, openLane, TlsServer } from '@xylem/connection';
import type { SecuredConnection } from '@xylem/connection';
import { readHostPort } from '@xylem/net';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { GrpcChannel } from './channel.ts';
import { AGENT_URI, createGrpcFixture, SERVER_NAME } from './testing/pair.ts';

const world = await createGrpcFixture();
const CLIENT = { tls: world.clientTls, serverName: SERVER_NAME };

/** Starts a TCP server and resolves with its address. */
async function listen(t: TestContext, accept: (socket: Socket) => Promise<unknown>): Promise<string> {
  const server = createTcpServer({ allowHalfOpen: true }, (socket) => {
    t.after(() => socket.destroy());
    void accept(socket);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('a relayed lane uses TLS within TLS and has the address that the relay reported', async (t) => {
  const tls = new TlsServer(world.serverTls, [LANE_PROTOCOL], 10_000);
  const arrived = Promise.withResolvers<SecuredConnection>();
  const far = await listen(t, async (socket) => {
    const outer = await tls.accept(socket, 'the relay');
    const lane = new Lane(outer.socket);
    await lane.next(5_000);
    lane.release();
    arrived.resolve(tls.accept(outer.socket, '192.0.2.7:4711'));
  });
  const relay = await listen(t, async (socket) => {
    const { lane } = await openLane({ address: far, ...CLIENT });
    lane.send({ $case: 'relay', value: { source: 'test', lane: true, page: false } });
    await new Connection(new SocketEndpoint(socket), new SocketEndpoint(lane.release())).closed;
  });
  const { lane } = await openLane({ address: relay, ...CLIENT });
  const { socket, peer } = await arrived.promise;
  assert.deepEqual([peer.address, peer.uris], ['192.0.2.7:4711', [AGENT_URI]]);
  lane.send({ $case: 'relay', value: { source: 'inner', lane: false, page: false } });
  assert.equal((await new Lane(socket).next(5_000))?.$case, 'relay');
  lane.close();
});

test('A13: a handshake that is sent byte by byte is aborted at its deadline', async (t) => {
  const tls = new TlsServer(world.serverTls, [LANE_PROTOCOL], 200);
  const outcome = Promise.withResolvers<SecuredConnection>();
  const address = await listen(t, async (socket) => outcome.resolve(tls.accept(socket, 'slow')));
  const client = connect(readHostPort(address)).on('error', () => undefined);
  client.write(Buffer.from('1603013000', 'hex'));
  const drip = setInterval(() => client.write('\x01'), 20);
  t.after(() => {
    clearInterval(drip);
    client.destroy();
  });
  await assert.rejects(outcome.promise, /timed out/);
});

for (const [name, open] of [
  ['lane', openLane],
  ['tunnel', (options) => new GrpcChannel({ ...options, isTunnel: true }).connect()],
])
  test(`the ClientHello of a ${name as string} fits in one packet`, async (t) => {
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
    await assert.rejects(open({ address, tls: world.clientTls, serverName: 'p1.xylem.internal' }));
    // A 1,500-byte Ethernet payload leaves 1,448 bytes for TCP data.
    assert.ok((await hello.promise) <= 1_448, `${await hello.promise} bytes`);
  });

test('an unresponsive address does not block the next one', async (t) => {
  const silent = createTcpServer(() => undefined).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  t.after(() => silent.close());
  const left = new Promise((resolve) => silent.once('connection', (socket) => socket.resume().once('close', resolve)));
  const tls = new TlsServer(world.serverTls, [LANE_PROTOCOL], 10_000);
  const good = await listen(t, (socket) => tls.accept(socket, 'good').catch(() => undefined));
  const address = [`127.0.0.1:${(silent.address() as AddressInfo).port}`, good];
  const answered: string[] = [];
  // Waiting for this timeout would outlast the test.
  const options = { address, timeoutMs: 60 * WAIT_MS, onConnected: (at: string) => void answered.push(at) };
  const { lane } = await openLane({ ...options, tls: world.clientTls, serverName: SERVER_NAME });
  assert.deepEqual(answered, [good]);
  lane.close();
  await left;
});
