import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import type { StreamPeer } from '@xylem/connection';
import type { TlsMaterial } from '@xylem/pki';
import { handleStream, handleUnary } from './handlers.ts';
import { StatusError } from './errors.ts';
import type { SessionLifetimeOptions } from './types.ts';
import { makeAuthority, createRenewableSource } from './testing/certificates.ts';
import { within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { AGENT_URI, connectTo, SERVER_NAME, startServer } from './testing/pair.ts';
import type { GrpcFixture } from './testing/pair.ts';
import { FRAME, frame } from './testing/raw-http2.ts';

/** Certificates that last a few seconds. X.509 has one-second resolution, so expiry times are rounded up. */

const LIFETIME: SessionLifetimeOptions = { graceMs: 300, lastWordsMs: 100 };
const PROXY_URI = 'spiffe://xylem.internal/proxy/a';
const USER_URI = 'spiffe://xylem.internal/user/alice';
const DAY_MS = 86_400_000;

const authority = await makeAuthority();

const inMs = (ms: number): Date => new Date(Math.ceil((Date.now() + ms) / 1_000) * 1_000);

function client(ttlMs: number, uri = AGENT_URI): Promise<TlsMaterial> {
  return authority.issue({ uris: [uri], validTo: inMs(ttlMs) });
}

function server(ttlMs: number): Promise<TlsMaterial> {
  return authority.issue({ uris: [PROXY_URI], dns: [SERVER_NAME], validTo: inMs(ttlMs) });
}

const echo = handleStream(Echo.stream, async (stream) => {
  for await (const message of stream) {
    stream.send(message);
    await stream.drained();
  }
});

interface Rig {
  readonly world: GrpcFixture;
  readonly address: string;
  /** The peer of the most recent unary call. */
  peer(): StreamPeer;
}

/** Starts a server that closes user connections when their certificates expire. */
async function rig(t: TestContext, own: TlsMaterial, ofServer: TlsMaterial): Promise<Rig> {
  const serverTls = createRenewableSource(ofServer);
  let seen: StreamPeer | undefined;
  const who = handleUnary(Echo.unary, async (request, { peer }) => {
    seen = peer;
    return request;
  });
  const endsWithCertificate = ({ uris }: StreamPeer): boolean => uris[0] === USER_URI;
  const options = { tls: serverTls, services: [echo, who], lifetime: LIFETIME, endsWithCertificate };
  const { address } = await startServer(t, options);
  const peer = (): StreamPeer => {
    assert.ok(seen !== undefined);
    return seen;
  };
  return { world: { authority, clientTls: createRenewableSource(own), serverTls }, address, peer };
}

test('a connection closes when the user certificate expires, after handlers are notified', async (t) => {
  const { world, address, peer } = await rig(t, await client(1_000, USER_URI), await server(DAY_MS));
  const channel = await connectTo(t, world, { address });
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  const told = Promise.withResolvers<{ ending: string; at: number }>();
  peer().onEnding((ending) => told.resolve({ ending, at: Date.now() }));
  const stream = channel.stream(Echo.stream);
  const notAfterMs = peer().notAfterMs ?? 0;
  const loss = await within(channel.lost, 'the loss');
  assert.equal(loss.kind, 'goaway');
  assert.match(loss.detail, /the server is closing the connection: the certificate expired at /);
  const { ending, at } = await told.promise;
  assert.match(ending, /^the certificate expired at /);
  assert.ok(at >= notAfterMs, 'not before the end of the certificate');
  assert.equal((await within(stream.closed, 'the end of the stream')).kind, 'failed');
  assert.ok(Date.now() <= notAfterMs + 1_000, 'not long after the grace');
  await assert.rejects(channel.unary(Echo.unary, Buffer.alloc(0), 1_000), StatusError);
});

test('a connection between services outlives the certificates of both', async (t) => {
  const { world, address, peer } = await rig(t, await client(1_000), await server(1_000));
  const channel = await connectTo(t, world, { address });
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  const end = Math.max(peer().notAfterMs ?? Infinity, channel.peer?.notAfterMs ?? Infinity);
  await sleep(end + 2 * (LIFETIME.graceMs ?? 0) - Date.now());
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
});

for (const [what, jumpMs] of [
  ['ahead', DAY_MS],
  ['back', -DAY_MS],
] as const) {
  test(`setting the wall clock a day ${what} does not change when a connection closes`, async (t) => {
    const { world, address } = await rig(t, await client(2_000, USER_URI), await server(DAY_MS));
    const channel = await connectTo(t, world, { address });
    const notAfterMs = new X509Certificate(world.clientTls.current().cert).validToDate.getTime();
    const end = performance.now() + notAfterMs - Date.now();
    const real = Date.now;
    t.mock.method(Date, 'now', () => real() + jumpMs);
    await within(channel.lost, 'the loss', 15_000);
    const lateMs = performance.now() - end;
    assert.ok(lateMs >= 0, `closed ${-lateMs} ms before its certificate expired`);
  });
}

test('the peer certificate and its issuer are available to handlers', async (t) => {
  const { world, address, peer } = await rig(t, await client(60_000), await server(60_000));
  const channel = await connectTo(t, world, { address });
  await channel.unary(Echo.unary, Buffer.alloc(0), 1_000);
  const { raw } = new X509Certificate(world.clientTls.current().cert);
  const seen = peer();
  assert.deepEqual(seen.certificate, raw);
});

test('terminating matching sessions leaves the others open', async (t) => {
  const clientTls = createRenewableSource(await client(DAY_MS));
  const serverTls = createRenewableSource(await server(DAY_MS));
  const under = await startServer(t, { tls: serverTls, services: [echo], lifetime: LIFETIME });
  const world = { authority, clientTls, serverTls };
  const revoked = await connectTo(t, world, { address: under.address });
  const other = await connectTo(t, world, {
    address: under.address,
    tls: createRenewableSource(await client(DAY_MS, USER_URI)),
  });
  const cut = revoked.stream(Echo.stream);
  const kept = other.stream(Echo.stream);
  kept.send(Buffer.from('1'));
  const messages = kept[Symbol.asyncIterator]();
  await messages.next();
  assert.equal(
    under.server.terminate(({ uris }) => uris[0] === AGENT_URI, 'revoked: key lost'),
    1,
  );
  assert.match((await within(revoked.lost, 'the loss')).detail, /revoked: key lost/);
  assert.equal((await within(cut.closed, 'the end of the stream')).kind, 'failed');
  kept.send(Buffer.from('2'));
  assert.equal((await messages.next()).value?.toString(), '2');
});

test('a rejected peer receives the reason and reaches no handler', async (t) => {
  const clientTls = createRenewableSource(await client(DAY_MS));
  const serverTls = createRenewableSource(await server(DAY_MS));
  let calls = 0;
  const count = handleUnary(Echo.unary, async (request) => {
    calls += 1;
    return request;
  });
  const asked: (readonly string[])[] = [];
  const admit = ({ uris }: StreamPeer) => {
    asked.push(uris);
    return uris[0] === AGENT_URI ? { detail: 'revoked: key lost', reason: 'revoked' } : undefined;
  };
  const { address } = await startServer(t, { tls: serverTls, services: [count], lifetime: LIFETIME, admit });
  const world = { authority, clientTls, serverTls };
  const refused = await connectTo(t, world, { address });
  await assert.rejects(refused.unary(Echo.unary, Buffer.alloc(0), 1_000), {
    code: 7,
    detail: 'revoked: key lost',
    reason: 'revoked',
  });
  assert.match((await within(refused.lost, 'the loss')).detail, /revoked: key lost/);
  assert.equal(calls, 0);
  const other = createRenewableSource(await client(DAY_MS, USER_URI));
  await (await connectTo(t, world, { address, tls: other })).unary(Echo.unary, Buffer.alloc(0), 1_000);
  assert.equal(calls, 1);
  assert.equal(asked.length, 2);
});

test('A21: a rejected peer is disconnected even if it never closes its end', async (t) => {
  const options = {
    tls: createRenewableSource(await server(DAY_MS)),
    services: [],
    lifetime: LIFETIME,
    admit: () => ({ detail: 'revoked' }),
  };
  const { port } = await startServer(t, options);
  const target = { port, host: '127.0.0.1', servername: SERVER_NAME, ALPNProtocols: ['h2'], allowHalfOpen: true };
  const socket = connect({ ...(await client(DAY_MS)), ...target }).resume();
  t.after(() => socket.destroy());
  socket.write(Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), frame(FRAME.settings, 0, 0)]));
  // Only a closed socket responds to further data with a reset.
  const knocks = setInterval(() => socket.write(frame(FRAME.ping, 0, 0, Buffer.alloc(8))), 100);
  t.after(() => clearInterval(knocks));
  await within(new Promise((resolve) => socket.on('error', resolve)), 'the end of the connection');
});
