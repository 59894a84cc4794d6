import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
import { StatusError } from './errors.ts';
import { handleStream, handleUnary } from './handlers.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, startServer } from './testing/pair.ts';
import { TransferWindow } from './transfer-window.ts';

const world = await createGrpcFixture();

/** Connects through a relay that counts the client's bytes, and can hold them back. */
async function start(t: TestContext, handler = (request: Buffer) => Promise.resolve(request)) {
  const echo = handleStream(Echo.stream, async (stream) => {
    for await (const message of stream) stream.send(message);
  });
  const { port } = await startServer(t, { tls: world.serverTls, services: [echo, handleUnary(Echo.unary, handler)] });
  const link = { bytes: 0, hold() {}, release() {} };
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect({ port, host: '127.0.0.1', noDelay: true });
    for (const socket of [client, server]) t.after(() => socket.on('error', () => undefined).destroy());
    client.on('data', (bytes) => ((link.bytes += bytes.length), server.write(bytes)));
    server.pipe(client).on('error', () => undefined);
    Object.assign(link, { hold: () => server.cork(), release: () => server.uncork() });
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  t.after(() => relay.close());
  const channel = await connectTo(t, world, { address: `127.0.0.1:${(relay.address() as AddressInfo).port}` });
  const ping = channel.stream(Echo.stream);
  const pongs = ping[Symbol.asyncIterator]();
  const roundTrip = () => (ping.send(Buffer.from('ping')), pongs.next());
  await roundTrip();
  link.bytes = 0;
  return { channel, link, roundTrip };
}

test('a keepalive waits behind one window, however many uploads there are', async (t) => {
  const { channel, link, roundTrip } = await start(t);
  link.hold();
  // They exceed the server's limit of concurrent streams.
  const requests = Array.from({ length: 120 }, () => randomBytes(20_000));
  const uploads = Promise.all(requests.map((request) => channel.upload(Echo.unary, request, 600_000)));
  await eventually(() => link.bytes >= 4_096, { intervalMs: 5 });
  const answered = roundTrip();
  await delay(100);
  assert.ok(link.bytes < 5_000, `${link.bytes} bytes were sent without an acknowledgement`);
  link.release();
  await answered;
  assert.deepEqual(await uploads, requests);
});

test('a small upload overtakes a large one', async (t) => {
  const { channel, link } = await start(t);
  link.hold();
  const large = channel.upload(Echo.unary, randomBytes(100_000), 600_000);
  await eventually(() => link.bytes >= 4_096, { intervalMs: 5 });
  const small = channel.upload(Echo.unary, Buffer.from('x'), 600_000);
  link.release();
  assert.equal((await Promise.race([large, small])).length, 1);
  await large;
});

test('the time for the response starts when the server has the request', async (t) => {
  for (const bytes of [10, 50_000]) {
    const { channel, link } = await start(t);
    link.hold();
    const upload = channel.upload(Echo.unary, randomBytes(bytes), 600);
    assert.equal(await Promise.race([upload, delay(1_500, 'waiting')]), 'waiting');
    link.release();
    assert.equal((await upload).length, bytes);
  }
  const { channel } = await start(t, () => new Promise(() => undefined));
  await assert.rejects(channel.upload(Echo.unary, Buffer.from('x'), 10), { code: 4 });
});

test('an upload is compressed', async (t) => {
  const { channel, link } = await start(t);
  const request = Buffer.from('a line of output\n'.repeat(5_000));
  assert.deepEqual(await channel.upload(Echo.unary, request, 600_000), request);
  assert.ok(link.bytes < request.length / 10);
});

test('an upload reports the status of a refusal, and a lost connection', async (t) => {
  const { channel, link } = await start(t, () => Promise.reject(new StatusError(9, 'the disk is 100% füll')));
  const upload = (bytes: number, method = Echo.unary) => channel.upload(method, randomBytes(bytes), 600_000);
  await assert.rejects(upload(10), { code: 9, detail: 'the disk is 100% füll' });
  // These are refused before the request has been sent.
  await assert.rejects(upload(100_000, Echo.other), { code: 12 });
  await assert.rejects(upload(200_000), { code: 8 });
  link.hold();
  const lost = [10, 100_000, 100_000].map((bytes) => assert.rejects(upload(bytes), { code: 14 }));
  await delay(50);
  channel.close();
  await Promise.all([...lost, assert.rejects(upload(10), { code: 14 })]);
});

test('a window holds less than a second of a slow link, and opens fully on a fast but distant one', () => {
  const settle = (window: TransferWindow, bytesPerMs: number, roundTripMs: number): number => {
    for (let round = 0; round < 20; round += 1) window.adapt(roundTripMs + window.bytes / bytesPerMs);
    return window.bytes;
  };
  assert.ok(settle(new TransferWindow(), 8, 300) < 8_000);
  const window = new TransferWindow();
  assert.equal(settle(window, 10_000, 700), 262_144);
  assert.ok(settle(window, 8, 700) < 8_000);
  const beside = new TransferWindow();
  settle(beside, 1_000, 20);
  for (let times = 0; times < 3; times += 1) settle(beside, 1_000, 520);
  assert.ok(beside.bytes > 100_000, 'a queue that other traffic fills');
});
