import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { encodeWebSocketFrame, WEBSOCKET_OPCODE, WebSocketFrameDecoder } from './frames.ts';
import type { WebSocketStream } from './stream.ts';
import { acceptWebSocket, requestWebSocket } from './upgrade.ts';

/** Starts a server and returns its port, and the stream of the first WebSocket that it accepts. */
async function listen(t: TestContext): Promise<{ port: number; accepted: Promise<WebSocketStream> }> {
  const { promise: accepted, resolve } = Promise.withResolvers<WebSocketStream>();
  const server = createServer().on('upgrade', (request, socket: Socket, head) => {
    t.after(() => socket.destroy());
    resolve(acceptWebSocket(request, socket, head) ?? assert.fail('the upgrade is invalid'));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return { port: (server.address() as AddressInfo).port, accepted };
}

async function openPair(t: TestContext): Promise<{ tcp: Socket; client: WebSocketStream; server: WebSocketStream }> {
  const { port, accepted } = await listen(t);
  const tcp = connect(port, '127.0.0.1');
  t.after(() => tcp.destroy());
  return { tcp, client: await requestWebSocket(tcp, 'root.example'), server: await accepted };
}

function decode(isMasked: boolean, pieces: readonly Buffer[]): { data: Buffer; controls: string[]; problem?: string } {
  const [data, controls]: [Buffer[], string[]] = [[], []];
  const decoder = new WebSocketFrameDecoder(isMasked, {
    data: (bytes) => data.push(bytes),
    control: (opcode, payload) => controls.push(`${opcode} ${payload.toString()}`),
  });
  const problem = pieces.map((piece) => decoder.decode(piece)).find((each) => each !== undefined);
  return { data: Buffer.concat(data), controls, ...(problem !== undefined && { problem }) };
}

test('decodes a masked frame with the key and payload of the example in RFC 6455', () => {
  assert.equal(decode(true, [Buffer.from('828537fa213d7f9f4d5158', 'hex')]).data.toString(), 'Hello');
});

test('decodes frames of every length encoding, wherever the input is split', () => {
  const payloads = [0, 1, 31, 125, 126, 65_535, 65_536].map((length) => randomBytes(length));
  for (const isMasked of [true, false]) {
    for (const step of [1, 7, 33, 16_384]) {
      const wire = Buffer.concat(
        payloads.flatMap((payload) => [
          encodeWebSocketFrame(WEBSOCKET_OPCODE.binary, [payload], isMasked),
          encodeWebSocketFrame(WEBSOCKET_OPCODE.ping, [Buffer.from('ping')], isMasked),
        ]),
      );
      const pieces = Array.from({ length: Math.ceil(wire.length / step) }, (_, at) =>
        wire.subarray(at * step, (at + 1) * step),
      );
      assert.deepEqual(decode(isMasked, pieces), {
        data: Buffer.concat(payloads),
        controls: payloads.map(() => '9 ping'),
      });
    }
  }
});

test('rejects invalid frames', () => {
  for (const [isMasked, hex, problem] of [
    [false, 'c200', /reserved bits/],
    [false, '8100', /opcode 1/],
    [false, '8280', /from the server is masked/],
    [true, '8200', /from the client is not masked/],
    [false, '897e', /control frame/],
    [false, '0900', /control frame/],
    [false, '8000', /out of sequence/],
    [false, '02008200', /out of sequence/],
    [false, '880103', /incomplete status code/],
    [false, '827fffffffffffffffff', /invalid length/],
  ] as const)
    assert.match(decode(isMasked, [Buffer.from(hex, 'hex')]).problem ?? '', problem);
});

test('decodes a fragmented message with a control frame between its fragments', () => {
  const { data, ...rest } = decode(false, [Buffer.from('020161' + '8900' + '000162' + '800163' + '820164', 'hex')]);
  assert.deepEqual([data.toString(), rest], ['abcd', { controls: ['9 '] }]);
});

test('rejects a 101 response for another protocol, or with an extension or subprotocol', async (t) => {
  let fields = '';
  const server = createServer().on('upgrade', ({ headers }, socket: Socket) => {
    const accept = hash('sha1', `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, 'base64');
    socket.on('error', () => undefined);
    socket.end(`HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accept}\r\n${fields}\r\n\r\n`);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const upgrade = (response: string): Promise<WebSocketStream> => {
    fields = response;
    const tcp = connect((server.address() as AddressInfo).port, '127.0.0.1');
    t.after(() => tcp.destroy());
    return requestWebSocket(tcp, 'root.example');
  };
  await upgrade('Upgrade: WebSocket');
  for (const response of [
    'Upgrade: h2c',
    'Upgrade: websocket\r\nSec-WebSocket-Extensions: permessage-deflate',
    'Upgrade: websocket\r\nSec-WebSocket-Protocol: chat',
  ])
    await assert.rejects(upgrade(response), /response to the WebSocket upgrade is invalid/);
});

test("exchanges data with Node's WebSocket client", async (t) => {
  const { port, accepted } = await listen(t);
  const client = new WebSocket(`ws://127.0.0.1:${port}/`);
  client.binaryType = 'arraybuffer';
  const [server] = await Promise.all([accepted, once(client, 'open')]);
  const [payload, echoed]: [Buffer<ArrayBuffer>, Buffer[]] = [randomBytes(1_000_003), []];
  client.addEventListener('message', ({ data }) => {
    echoed.push(Buffer.from(data as ArrayBuffer));
    if (Buffer.concat(echoed).length === payload.length) client.close();
  });
  server.pipe(server);
  client.send(payload);
  const [{ code }] = (await once(client, 'close')) as [{ code: number }];
  assert.ok(Buffer.concat(echoed).equals(payload));
  assert.equal(code, 1_000);
});

test('each direction ends separately, and writing does not modify the buffer', async (t) => {
  const { client, server } = await openPair(t);
  const request = randomBytes(700_000);
  const copy = Buffer.from(request);
  client.end(request);
  const received: Buffer[] = [];
  await once(
    server.on('data', (piece: Buffer) => received.push(piece)),
    'end',
  );
  assert.ok(Buffer.concat(received).equals(copy) && request.equals(copy));
  server.end('response');
  assert.equal((await buffer(client)).toString(), 'response');
});

test('stops reading from the connection while its reader is paused', async (t) => {
  const { tcp, client, server } = await openPair(t);
  server.end(Buffer.alloc(16_000_000));
  await once(tcp, 'pause');
  assert.ok(client.readableLength < 1_000_000);
  assert.equal((await buffer(client)).length, 16_000_000);
});

test('pings an idle connection, and answers pings', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const { tcp } = await openPair(t);
  const opcodes = new Set<number>();
  const { promise, resolve } = Promise.withResolvers<void>();
  const decoder = new WebSocketFrameDecoder(false, {
    data: () => assert.fail('a ping is not data'),
    control: (opcode) => opcodes.add(opcode).size === 2 && resolve(),
  });
  tcp.on('data', (bytes: Buffer) => decoder.decode(bytes));
  t.mock.timers.tick(10_000);
  await promise;
  assert.deepEqual(opcodes, new Set([WEBSOCKET_OPCODE.ping, WEBSOCKET_OPCODE.pong]));
});

test('a protocol error or a reset fails the stream', async (t) => {
  const invalid = await openPair(t);
  invalid.tcp.write('<html>');
  assert.match(String(await once(invalid.server, 'error')), /WebSocket protocol error/);
  const reset = await openPair(t);
  reset.tcp.resetAndDestroy();
  assert.match(String(await once(reset.server, 'error')), /ECONNRESET/);
});

test('explains a version of Node that lacks the TLS stream adapter', async (t) => {
  const { client } = await openPair(t);
  const { get } = Reflect;
  const hidden = t.mock.method(Reflect, 'get', (target: object, key: PropertyKey): unknown =>
    key === '_parentWrap' ? undefined : get(target, key),
  );
  assert.throws(() => client.toSocket(), /does not work on Node\.js v\d+.*use Node\.js 26/);
  hidden.mock.restore();
  assert.equal(client.toSocket().remoteAddress, '127.0.0.1');
});
