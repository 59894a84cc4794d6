import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createConnection as createTcpConnection, createServer as createTcpServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { createServer as createTlsServer } from 'node:tls';
import { ConnectError, readHostPort } from '@xylem/net';
import { withoutAddress } from '@xylem/testkit/skips';
import { GrpcChannel } from './channel.ts';
import { handleStream, handleUnary } from './handlers.ts';
import { StatusError } from './errors.ts';
import type { GrpcChannelOptions } from './types.ts';
import { makeAuthority, createRenewableSource } from './testing/certificates.ts';
import { within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, SERVER_NAME, startServer } from './testing/pair.ts';

const skip = await withoutAddress('::1');

const world = await createGrpcFixture();

const echo = handleStream(Echo.stream, async (stream) => {
  for await (const message of stream) {
    stream.send(message);
    await stream.drained();
  }
});

/** Starts a TCP server with a custom connection handler. */
async function tcpServer(t: TestContext, onConnection: (socket: Socket) => void): Promise<string> {
  const sockets = new Set<Socket>();
  const server = createTcpServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
    onConnection(socket);
  });
  const { promise, resolve } = Promise.withResolvers<void>();
  server.listen(0, '127.0.0.1', resolve);
  await promise;
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `127.0.0.1:${portOf(server.address())}`;
}

/**
 * Returns an address that refuses connections. The port belongs to the client end of an open connection, so nothing
 * else can listen on it.
 */
async function refusingAddress(t: TestContext): Promise<string> {
  const server = readHostPort(await tcpServer(t, () => undefined));
  const holder = createTcpConnection({ ...server, localAddress: '127.0.0.1' }).on('error', () => undefined);
  t.after(() => holder.destroy());
  await once(holder, 'connect');
  return `127.0.0.1:${holder.localPort}`;
}

function portOf(address: AddressInfo | string | null): number {
  assert.ok(typeof address === 'object' && address !== null);
  return address.port;
}

async function failureOf(
  options: Partial<GrpcChannelOptions> & Pick<GrpcChannelOptions, 'address'>,
): Promise<ConnectError> {
  const channel = new GrpcChannel({ tls: world.clientTls, serverName: SERVER_NAME, ...options });
  try {
    await within(channel.connect(), 'the answer of connect');
  } catch (error) {
    assert.ok(error instanceof ConnectError, String(error));
    return error;
  } finally {
    channel.close();
  }
  throw new Error('connected');
}

test('echoes over mTLS, and ends on both sides', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, { address });
  assert.equal(channel.peer?.address, address);
  assert.deepEqual(channel.peer?.uris, ['spiffe://xylem.internal/proxy/a']);
  const stream = channel.stream(Echo.stream);
  stream.send(Buffer.from('hello'));
  for await (const message of stream) {
    assert.equal(message.toString(), 'hello');
    stream.end();
  }
  assert.deepEqual(await within(stream.closed, 'the end'), { kind: 'ended' });
});

test('connects at the first call without connect()', async (t) => {
  const { address } = await startServer(t, {
    tls: world.serverTls,
    services: [handleUnary(Echo.unary, async (request) => request)],
  });
  const channel = new GrpcChannel({ address, tls: world.clientTls, serverName: SERVER_NAME });
  t.after(() => channel.close());
  assert.equal((await channel.unary(Echo.unary, Buffer.from('x'), 2_000)).toString(), 'x');
  await channel.connect();
});

test('reports the failed stage: connection refused', async (t) => {
  t.mock.method(console, 'error', () => undefined);
  const closed = await refusingAddress(t);
  const error = await failureOf({ address: closed });
  assert.equal(error.stage, 'tcp');
  assert.equal(error.message, `cannot connect to ${closed}: connection refused; is the server running there? (tcp)`);
});

test('uses the given resolver and tries each address in order', { skip }, async (t) => {
  const { address, port } = await startServer(t, { tls: world.serverTls, services: [echo] });
  let attempts = 0;
  const closing = createTcpServer((socket) => {
    attempts += 1;
    socket.destroy();
  });
  await once(closing.listen(port, '::1'), 'listening');
  t.after(() => closing.close());
  const asked: string[] = [];
  const resolve = async (host: string): Promise<readonly string[]> => {
    asked.push(host);
    return ['::1', '127.0.0.1'];
  };
  t.mock.method(console, 'error', () => undefined);
  const channel = await connectTo(t, world, { address: `proxy.example:${port}`, resolve });
  assert.deepEqual(asked, ['proxy.example']);
  assert.equal(attempts, 1);
  assert.equal(channel.peer?.address, address);
  const slow = new GrpcChannel({
    address: 'proxy.example:1',
    tls: world.clientTls,
    timeoutMs: 50,
    resolve: (_host, signal) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('given up')))),
  });
  await assert.rejects(slow.connect(), { stage: 'deadline' });
});

test('reports the failed stage: unknown host', async () => {
  const resolve = (host: string): Promise<never> => Promise.reject(new Error(`getaddrinfo ENOTFOUND ${host}`));
  const error = await failureOf({ address: 'root.example:7200', resolve });
  assert.equal(error.stage, 'resolve');
  assert.match(error.message, /cannot connect to root\.example:7200: the host name is unknown/);
});

test('reports the failed stage: the peer closes or does not support TLS', async (t) => {
  const closing = await failureOf({ address: await tcpServer(t, (socket) => socket.destroy()) });
  assert.equal(closing.stage, 'tls');
  const talking = await failureOf({ address: await tcpServer(t, (socket) => socket.end('SSH-2.0-OpenSSH_9\r\n')) });
  assert.equal(talking.stage, 'tls');
});

test('reports the failed stage: a certificate with the wrong CA or name', async (t) => {
  const untrustedTls = createRenewableSource(await (await makeAuthority()).issue({ dns: [SERVER_NAME] }));
  const other = await startServer(t, { tls: untrustedTls, services: [echo] });
  const untrusted = await failureOf({ address: other.address });
  assert.equal(untrusted.stage, 'tls');
  assert.match(untrusted.message, /certificate is not signed by a trusted CA/);
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const misnamed = await failureOf({ address, serverName: 'b.xylem.internal' });
  assert.equal(misnamed.stage, 'tls');
  assert.match(misnamed.message, /b\.xylem\.internal/);
});

test('reports the failed stage: TLS without HTTP/2', async (t) => {
  const { ca, cert, key } = world.serverTls.current();
  const server = createTlsServer({ ca, cert, key, requestCert: true, ALPNProtocols: ['h2'] }, (socket) => socket.end());
  const { promise, resolve } = Promise.withResolvers<void>();
  server.listen(0, '127.0.0.1', resolve);
  await promise;
  t.after(() => server.close());
  const error = await failureOf({ address: `127.0.0.1:${portOf(server.address())}` });
  assert.equal(error.stage, 'http2');
});

test('times out when the server sends no HTTP/2 settings', async (t) => {
  const server = createTlsServer({ ...world.serverTls.current(), ALPNProtocols: ['h2'] }, (socket) => {
    socket.on('error', () => undefined).resume();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  const error = await failureOf({ address: `127.0.0.1:${portOf(server.address())}`, timeoutMs: 1_000 });
  assert.equal(error.stage, 'deadline');
});

test('times out when the peer does not respond', async (t) => {
  const error = await failureOf({ address: await tcpServer(t, () => undefined), timeoutMs: 500 });
  assert.equal(error.stage, 'deadline');
  assert.match(error.message, /accepted the connection but did not respond/);
});

test('tries the next address after a refusal, and in parallel with an unresponsive one', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, {
    address: [await refusingAddress(t), await tcpServer(t, () => undefined), address],
    silentMs: 50,
    timeoutMs: 60_000,
  });
  assert.equal(channel.peer?.address, address);
});

test('makes exactly one TCP connection, also after it was lost', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const target = { host: '127.0.0.1', port: Number(address.split(':')[1]) };
  const accepted: Socket[] = [];
  const proxy = await tcpServer(t, (socket) => {
    accepted.push(socket);
    const upstream = createTcpConnection(target).on('error', () => undefined);
    socket.pipe(upstream).pipe(socket);
    socket.once('close', () => upstream.destroy());
  });
  const channel = await connectTo(t, world, { address: proxy });
  const second = await connectTo(t, world, { address: proxy });
  assert.equal(accepted.length, 2, 'two channels never share a connection');
  const stream = channel.stream(Echo.stream);
  accepted[0]?.resetAndDestroy();
  const end = await within(stream.closed, 'the end of the stream');
  assert.equal(end.kind, 'failed');
  assert.equal((await within(channel.lost, 'the loss')).kind, 'broken');
  const late = await within(channel.stream(Echo.stream).closed, 'the end of a stream after the loss');
  assert.deepEqual(late, { kind: 'failed', code: 14, detail: 'the channel is closed' });
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(0), 100), StatusError);
  assert.equal(accepted.length, 2);
  second.close();
});

test('distinguishes GOAWAY from a lost connection, and lets open streams finish', async (t) => {
  const { server, address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, { address });
  const stream = channel.stream(Echo.stream);
  const messages = stream[Symbol.asyncIterator]();
  stream.send(Buffer.from('1'));
  await messages.next();
  const closed = server.close(5_000);
  assert.equal((await within(channel.lost, 'the goaway')).kind, 'goaway');
  stream.send(Buffer.from('2'));
  assert.equal((await messages.next()).value?.toString(), '2');
  const refused = await within(channel.stream(Echo.stream).closed, 'the end of a late stream');
  assert.equal(refused.kind, 'failed');
  stream.end();
  assert.deepEqual(await within(stream.closed, 'the end'), { kind: 'ended' });
  await within(closed, 'the close of the server');
});

test('close() ends open streams as failed, and the channel as closed', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, { address });
  const stream = channel.stream(Echo.stream);
  channel.close();
  channel.close();
  assert.equal((await within(stream.closed, 'the end')).kind, 'failed');
  assert.equal((await channel.lost).kind, 'closed');
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(0), 100), { detail: 'the channel is closed' });
});

test('close() aborts a pending connect()', async (t) => {
  const dialled = Promise.withResolvers<void>();
  const address = await tcpServer(t, () => dialled.resolve());
  const channel = new GrpcChannel({ address, tls: world.clientTls, serverName: SERVER_NAME });
  const connecting = channel.connect();
  await within(dialled.promise, 'the dial');
  channel.close();
  await assert.rejects(within(connecting, 'the end of connect'), ConnectError);
  const early = new GrpcChannel({ address, tls: world.clientTls, serverName: SERVER_NAME });
  const resolving = early.connect();
  early.close();
  await assert.rejects(within(resolving, 'the end of connect'), ConnectError);
});
