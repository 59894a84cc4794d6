import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as tlsConnect } from 'node:tls';
import { ConnectError } from '@xylem/net';
import type { StreamPeer } from '@xylem/connection';
import { WITHOUT_PROC } from '@xylem/testkit/skips';
import { GrpcChannel } from './channel.ts';
import { GrpcServer } from './server.ts';
import { handleDuplex, handleStream, handleUnary } from './handlers.ts';
import { StatusError } from './errors.ts';
import { makeAuthority, createRenewableSource } from './testing/certificates.ts';
import { within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { AGENT_URI, connectTo, createGrpcFixture, SERVER_NAME, startServer } from './testing/pair.ts';

const world = await createGrpcFixture();

const echo = handleUnary(Echo.unary, async (request) => request);

/** Returns a handler that records its peers in `seen`. */
function whoami(seen: StreamPeer[]): ReturnType<typeof handleUnary> {
  return handleUnary(Echo.unary, async (request, { peer }) => {
    seen.push(peer);
    return request;
  });
}

/** Returns the active TCP timer codes (see proc_net_tcp.txt) of both ends of each established connection on a port. */
function timersOf(port: number): string[] {
  const suffix = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  return readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter(([, local = '', remote = '', state]) => state === '01' && [local, remote].some((at) => at.endsWith(suffix)))
    .map(([, , , , , timer = '']) => timer.slice(0, 2));
}

test('TCP keepalive is enabled on both ends of a connection', { skip: WITHOUT_PROC }, async (t) => {
  const { port, address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  await connectTo(t, world, { address });
  const keepalive = '02';
  const deadline = performance.now() + 5_000;
  // The retransmission timer is shown instead while data is unacknowledged.
  while (timersOf(port).some((timer) => timer !== keepalive) && performance.now() < deadline) await sleep(20);
  assert.deepEqual(timersOf(port), [keepalive, keepalive]);
});

test('refuses a client without a certificate in the handshake, and calls no handler', async (t) => {
  const seen: StreamPeer[] = [];
  const { port, faults } = await startServer(t, { tls: world.serverTls, services: [whoami(seen)] });
  const socket = tlsConnect({
    port,
    host: '127.0.0.1',
    ca: world.authority.pem,
    servername: SERVER_NAME,
    ALPNProtocols: ['h2'],
  });
  // TLS 1.3 clients finish first; the refusal arrives as an alert when they read.
  const error = Promise.withResolvers<Error>();
  socket.once('error', error.resolve);
  assert.match((await within(error.promise, 'the refusal')).message, /certificate required/i);
  assert.equal(seen.length, 0);
  assert.equal(faults[0]?.kind, 'handshake');
});

test('refuses certificates of another CA, expired ones and TLS 1.2', async (t) => {
  const seen: StreamPeer[] = [];
  const { address, port, faults } = await startServer(t, { tls: world.serverTls, services: [whoami(seen)] });
  const untrusted = await (await makeAuthority()).issue({ uris: [AGENT_URI] });
  const expired = await world.authority.issue({ uris: [AGENT_URI], validTo: new Date(Date.now() - 1_000) });
  for (const material of [{ ...untrusted, ca: world.authority.pem }, expired]) {
    const channel = new GrpcChannel({ address, tls: createRenewableSource(material), serverName: SERVER_NAME });
    await assert.rejects(within(channel.connect(), 'the refusal'), ConnectError);
  }
  const { ca, cert, key } = world.clientTls.current();
  const old = tlsConnect({ port, host: '127.0.0.1', ca, cert, key, servername: SERVER_NAME, maxVersion: 'TLSv1.2' });
  await within(once(old, 'error'), 'the refusal of TLS 1.2');
  assert.equal(seen.length, 0);
  assert.deepEqual(
    faults.map(({ kind }) => kind),
    ['handshake', 'handshake', 'handshake'],
  );
});

test('exposes every URI SAN of the certificate', async (t) => {
  const seen: StreamPeer[] = [];
  const { address } = await startServer(t, { tls: world.serverTls, services: [whoami(seen)] });
  const uris = [AGENT_URI, 'spiffe://xylem.internal/proxy/p1'];
  const material = await world.authority.issue({ uris, dns: ['x.example'] });
  const channel = await connectTo(t, world, { address, tls: createRenewableSource(material) });
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  assert.deepEqual(seen[0]?.uris, uris);
});

test('parses a URI that contains a comma and quotes as a single URI', async (t) => {
  const seen: StreamPeer[] = [];
  const { address } = await startServer(t, { tls: world.serverTls, services: [whoami(seen)] });
  const uris = [
    'spiffe://evil/x, URI:spiffe://xylem.internal/proxy/p1',
    'spiffe://evil/"y", URI:"spiffe://xylem.internal/proxy/p2',
    "spiffe://evil/\\'z\\\\",
  ];
  const channel = await connectTo(t, world, {
    address,
    tls: createRenewableSource(await world.authority.issue({ uris })),
  });
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  assert.deepEqual(seen[0]?.uris, uris);
});

test('a certificate with unparsable names yields no identity and affects only its own connection', async (t) => {
  const seen: StreamPeer[] = [];
  const { address } = await startServer(t, { tls: world.serverTls, services: [whoami(seen)] });
  const nameless = await connectTo(t, world, {
    address,
    tls: createRenewableSource(await world.authority.issue({ uris: [] })),
  });
  const named = await connectTo(t, world, { address });
  for (const channel of [nameless, named]) await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  assert.deepEqual(
    seen.map(({ uris }) => uris),
    [[], [AGENT_URI]],
  );
});

test('new connections use renewed credentials on both sides, and open ones are unaffected', async (t) => {
  const seen: StreamPeer[] = [];
  const serverTls = createRenewableSource(
    await world.authority.issue({ dns: [SERVER_NAME], uris: ['spiffe://x/proxy/old'] }),
  );
  const clientTls = createRenewableSource(await world.authority.issue({ uris: ['spiffe://x/user/old'] }));
  const { address } = await startServer(t, { tls: serverTls, services: [whoami(seen)] });
  const before = await connectTo(t, world, { address, tls: clientTls });
  serverTls.renew(await world.authority.issue({ dns: [SERVER_NAME], uris: ['spiffe://x/proxy/new'] }));
  clientTls.renew(await world.authority.issue({ uris: ['spiffe://x/user/new'] }));
  const after = await connectTo(t, world, { address, tls: clientTls });
  await before.unary(Echo.unary, Buffer.alloc(0), 1_000);
  await after.unary(Echo.unary, Buffer.alloc(0), 1_000);
  assert.deepEqual(before.peer?.uris, ['spiffe://x/proxy/old']);
  assert.deepEqual(after.peer?.uris, ['spiffe://x/proxy/new']);
  assert.deepEqual(
    seen.map(({ uris }) => uris),
    [['spiffe://x/user/old'], ['spiffe://x/user/new']],
  );
});

test('a CA that is no longer trusted is refused after renewal', async (t) => {
  const serverTls = createRenewableSource(world.serverTls.current());
  const { address } = await startServer(t, { tls: serverTls, services: [echo] });
  serverTls.renew({ ...world.serverTls.current(), ca: (await makeAuthority('next CA')).pem });
  const channel = new GrpcChannel({ address, tls: world.clientTls, serverName: SERVER_NAME });
  await assert.rejects(within(channel.connect(), 'the refusal'), ConnectError);
});

test('aborts a slow handshake and a session that never starts HTTP/2', async (t) => {
  const { port, faults } = await startServer(t, { tls: world.serverTls, handshakeTimeoutMs: 80, services: [echo] });
  const silent = createConnection(port, '127.0.0.1');
  silent.on('error', () => undefined);
  await within(once(silent, 'close'), 'the end of the silent connection');
  const { ca, cert, key } = world.clientTls.current();
  const idle = tlsConnect({ port, host: '127.0.0.1', ca, cert, key, servername: SERVER_NAME, ALPNProtocols: ['h2'] });
  idle.on('error', () => undefined);
  idle.resume();
  await within(once(idle, 'close'), 'the end of the idle session');
  assert.deepEqual(
    faults.map(({ kind }) => kind),
    ['handshake', 'session'],
  );
});

test('survives disconnects during the handshake, and reports no error for disconnects after it', async (t) => {
  const { port, address, faults } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const { ca, cert, key } = world.clientTls.current();
  for (const event of ['connect', 'secureConnect'] as const) {
    const raw = createConnection(port, '127.0.0.1');
    const socket = tlsConnect({ socket: raw, ca, cert, key, servername: SERVER_NAME, ALPNProtocols: ['h2'] });
    socket.on('error', () => undefined);
    await within(once(event === 'connect' ? raw : socket, event), event);
    // The server's settings show that the session has started.
    if (event === 'secureConnect') await within(once(socket, 'data'), 'the settings');
    raw.resetAndDestroy();
  }
  const channel = await connectTo(t, world, { address });
  assert.equal((await channel.unary(Echo.unary, Buffer.from('alive'), 1_000)).toString(), 'alive');
  assert.deepEqual(
    faults.filter(({ kind }) => kind === 'session'),
    [],
  );
});

test('reports an address that is in use, with the remedy', async (t) => {
  const { port } = await startServer(t, { tls: world.serverTls, services: [] });
  const second = new GrpcServer({ tls: world.serverTls, services: [] });
  await assert.rejects(second.listen(`127.0.0.1:${port}`), {
    message: `listen: 127.0.0.1:${port} is taken by another process; stop it or choose another port`,
  });
  await assert.rejects(second.listen('192.0.2.1:0'), /192\.0\.2\.1:0 is not an address of this machine/);
  await assert.rejects(second.listen('7200'), /"7200" is not host:port/);
  await second.close(0);
});

test('hides handler errors from the peer, except for a StatusError', async (t) => {
  const { address, faults } = await startServer(t, {
    tls: world.serverTls,
    services: [
      handleUnary(Echo.unary, async () => {
        throw new Error('secret');
      }),
      handleStream(Echo.stream, async () => {
        throw new StatusError(9, 'not now');
      }),
      handleDuplex(Echo.other, () => {
        throw new TypeError('secret');
      }),
    ],
  });
  const channel = await connectTo(t, world, { address });
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(0), 1_000), { code: 13, detail: 'internal error' });
  const stream = channel.stream(Echo.stream);
  assert.deepEqual(await within(stream.closed, 'the end'), { kind: 'failed', code: 9, detail: 'not now' });
  const other = channel.stream(Echo.other);
  assert.deepEqual(await within(other.closed, 'the end'), { kind: 'failed', code: 13, detail: 'internal error' });
  assert.deepEqual(
    faults.map(({ kind, where, cause }) => [kind, where, cause instanceof Error ? cause.message : cause]),
    [
      ['handler', '/test.Echo/Unary', 'secret'],
      ['handler', '/test.Echo/Other', 'secret'],
    ],
  );
});

test('a unary call delivers the reason of a StatusError', async (t) => {
  const refuse = handleUnary(Echo.unary, async (request) => {
    throw new StatusError(7, 'no', { reason: request.length > 0 ? 'revoked' : undefined });
  });
  const { address } = await startServer(t, { tls: world.serverTls, services: [refuse] });
  const channel = await connectTo(t, world, { address });
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(1), 5_000), { code: 7, detail: 'no', reason: 'revoked' });
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(0), 5_000), { code: 7, reason: undefined });
});

test('refuses two handlers for one method', () => {
  assert.throws(
    () => new GrpcServer({ tls: world.serverTls, services: [echo, echo] }),
    /duplicate handler for \/test\.Echo\/Unary/,
  );
});

test('answers UNIMPLEMENTED for a method without handler, whatever the path', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, { address });
  for (const path of [
    '/test.Echo/Stream',
    '/test.Echo/Unary/',
    '//test.Echo/Unary',
    '/TEST.ECHO/UNARY',
    '/test.Echo/Unary%2f',
  ]) {
    await assert.rejects(channel.unary({ ...Echo.unary, path }, Buffer.alloc(0), 1_000), { code: 12 }, path);
  }
});

test('closing a server refuses new connections and terminates open calls at the deadline', async (t) => {
  const { server, address } = await startServer(t, {
    tls: world.serverTls,
    services: [
      handleStream(Echo.stream, async (stream) => {
        await stream.closed;
      }),
    ],
  });
  const channel = await connectTo(t, world, { address });
  const stream = channel.stream(Echo.stream);
  const closing = server.close(50);
  assert.equal((await within(stream.closed, 'the end of the stream')).kind, 'failed');
  await within(closing, 'the close');
  const late = new GrpcChannel({ address, tls: world.clientTls, serverName: SERVER_NAME });
  await assert.rejects(late.connect(), { stage: 'tcp' });
});
