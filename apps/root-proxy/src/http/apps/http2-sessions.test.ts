import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { connect as connectTcp, createServer } from 'node:net';
import { Duplex, PassThrough } from 'node:stream';
import { text as readText } from 'node:stream/consumers';
import { test } from 'node:test';
import { MAX_HEAD_BYTES } from '@xylem/http-proxy';
import { AppHttp2Sessions } from './http2-sessions.ts';

const OPTIONS = { maxSendHeaderBlockLength: 2 * MAX_HEAD_BYTES };
const padding = (kibibytes) => ({ padding: Array.from({ length: kibibytes }, () => 'x'.repeat(1_024)) });

async function listen(t, serve) {
  const sessions = new AppHttp2Sessions();
  const server = createServer((socket) => sessions.accept(socket, serve));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return server.address().port;
}

test("the limit on headers applies to requests that are sent before the server's settings have arrived", async (t) => {
  const port = await listen(t, (exchange) => exchange.fail({ status: 404, text: '', headers: [] }));
  const client = connect(`http://127.0.0.1:${port}`, OPTIONS);
  t.after(() => client.destroy());
  const statuses = [MAX_HEAD_BYTES / 1_024, 64].map(
    async (kibibytes) => (await once(client.request(padding(kibibytes)).resume(), 'response'))[0][':status'],
  );
  assert.deepEqual(await Promise.all(statuses), [431, 404]);
});

for (const [kibibytes, expected] of [
  [64, 'fulfilled'],
  [MAX_HEAD_BYTES / 1_024, 'rejected'],
]) {
  test(`a body with ${kibibytes} KiB of trailers is ${expected} if the client ignores the settings`, async (t) => {
    const { promise, resolve } = Promise.withResolvers();
    const socket = connectTcp(await listen(t, ({ body }) => resolve(Array.fromAsync(body.chunks))), '127.0.0.1');
    const output = new PassThrough();
    output.pipe(socket);
    const deaf = Duplex.from({ readable: new PassThrough(), writable: output });
    const client = connect('http://127.0.0.1', { ...OPTIONS, createConnection: () => deaf });
    t.after(() => [client.destroy(), socket.destroy()]);
    const request = client.request({ ':method': 'POST' }, { waitForTrailers: true });
    request.once('wantTrailers', () => request.sendTrailers(padding(kibibytes))).end('body');
    assert.equal((await Promise.allSettled([promise]))[0].status, expected);
  });
}

test('uploads that wait unread do not hold up another upload on their connection', async (t) => {
  const port = await listen(t, async (exchange) => {
    if (exchange.method !== 'POST') return;
    const text = `${Buffer.concat(await Array.fromAsync(exchange.body.chunks)).length}`;
    exchange.fail({ status: 404, text, headers: [] });
  });
  const client = connect(`http://127.0.0.1:${port}`, { maxSessionMemory: 100 });
  t.after(() => client.destroy());
  const [{ initialWindowSize }] = await once(client, 'remoteSettings');
  const window = Buffer.alloc(initialWindowSize);
  const fillWindow = () => new Promise((resolve) => client.request({ ':method': 'PUT' }).write(window, resolve));
  await Promise.all(Array.from({ length: 255 }, fillWindow));
  assert.equal(await readText(client.request({ ':method': 'POST' }).end(Buffer.alloc(4_000_000))), '4000000');
});

/** Serves a download that lasts until the test ends it, small pictures, and large pictures that never end. */
async function openGallery(t) {
  const file = new PassThrough();
  const endless = async function* (signal) {
    yield Buffer.alloc(60_000);
    if (!signal.aborted) await once(signal, 'abort');
  };
  const port = await listen(t, (exchange) => {
    if (exchange.target === '/small') return exchange.fail({ status: 200, text: 'picture', headers: [] });
    const chunks = exchange.target === '/download' ? file : endless(exchange.signal);
    void exchange.respond({ status: 200, headers: [] }, { chunks, trailers: () => [] });
  });
  const socket = connectTcp(port, '127.0.0.1').setNoDelay();
  const output = new PassThrough();
  output.pipe(socket);
  const link = Duplex.from({ readable: socket, writable: output });
  const client = connect('http://127.0.0.1', { createConnection: () => link }).on('error', () => undefined);
  t.after(() => [client.destroy(), socket.destroy()]);
  const goaways = [];
  client.on('goaway', (code) => goaways.push(code));
  const download = client.request({ ':path': '/download' });
  const received = readText(download).catch(String);
  await once(download, 'response');
  /** Resolves once each picture has begun or was refused. */
  const request = (path, count) =>
    Promise.all(
      Array.from({ length: count }, () => {
        const stream = client.request({ ':path': path }).on('error', () => undefined);
        return new Promise((resolve) =>
          stream.once('response', () => resolve(stream)).once('close', () => resolve(stream)),
        );
      }),
    );
  const finish = () => {
    file.end('the whole file');
    return received;
  };
  return { client, output, goaways, request, finish };
}

for (const count of [40, 511]) {
  test(`a client that keeps replacing ${count} pictures is asked to reconnect, and its download ends whole`, async (t) => {
    const { client, goaways, request, finish } = await openGallery(t);
    let cancelled = 0;
    for (; !client.closed && !client.destroyed && cancelled < 10_000; cancelled += count)
      for (const picture of await request('/large', count)) picture.close(constants.NGHTTP2_CANCEL);
    assert.deepEqual([goaways[0], await finish()], [constants.NGHTTP2_NO_ERROR, 'the whole file']);
    assert.ok(cancelled > 1_000, `retired after ${cancelled} cancellations`);
  });
}

test('cancellations that arrive after their responses were sent do not end the connection', async (t) => {
  const { output, goaways, request, finish } = await openGallery(t);
  for (let round = 0; round < 50; round += 1) {
    const pictures = await request('/small', 40);
    // On a distant link, a browser sends this RST_STREAM frame while the response is on its way.
    const resets = pictures.map(({ id }) => `0000040300${id.toString(16).padStart(8, '0')}00000008`);
    await Promise.all(pictures.map((picture) => picture.destroyed || once(picture.resume(), 'close')));
    output.write(Buffer.from(resets.join(''), 'hex'));
  }
  assert.deepEqual([await finish(), goaways], ['the whole file', []]);
});
