import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect as tlsConnect } from 'node:tls';
import { promisify } from 'node:util';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, beforeEach, test } from 'node:test';
import { bindServer, formatRemoteAddress, peek } from '@xylem/net';
import { extractHost } from '@xylem/proxy/net/clients';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { Credentials } from '../testing/credentials.ts';
import { RawClient } from '../testing/raw-client.ts';
import { ForwardedForResolver } from '../net/forwarded-for.ts';
import { ProxyHttpServer } from './server.ts';
import type { HttpConnectRequest } from './server.ts';

const APP = 'wiki.example';
const HOST = 'Host: web.berlin:80\r\n';
const good = `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}\r\n`;

let credentials: Credentials;
let server: ProxyHttpServer;
let port: number;
let tcp: Server;
const requests: HttpConnectRequest[] = [];
const refusals: string[] = [];
/** Source address reported for the next client. If undefined, its real address is used. */
let elsewhere: string | undefined;
let arrived: (request: HttpConnectRequest) => void = () => undefined;

before(async () => {
  credentials = await Credentials.create();
  server = new ProxyHttpServer({
    tls: await credentials.source({ kind: 'proxy', proxy: 'p1' }),
    certificate: { for: () => undefined, keyAuthorizations: [] },
    onConnect(request) {
      requests.push(request);
      arrived(request);
    },
    onRefused: (_source, cause) => void refusals.push(cause),
    site: {
      serve: async (_request, response, source) =>
        Promise.resolve(void response.end(`page for ${extractHost(source)}`)),
      upgrade: async (_request, socket) => Promise.resolve(void socket.end('a socket')),
      close: () => undefined,
    },
    apps: {
      isApp: (host) => host === APP,
      prefersHttp2: () => false,
      asksForCertificate: () => false,
      allowsUpgrade: () => true,
      serve: async (exchange, source, _isTls, { isAddressHidden }) =>
        exchange.fail({ status: 403, headers: [], text: `from ${isAddressHidden ? 'unknown' : extractHost(source)};` }),
      close: () => undefined,
    },
    forwardedFor: new ForwardedForResolver(['127.0.0.9/32'], () => undefined),
    headTimeoutMs: 400,
  });
  tcp = createServer({ allowHalfOpen: true }, (socket) => void serve(socket));
  port = await bindServer(tcp, '127.0.0.1:0', 'listen', () => undefined);
});
beforeEach(() => {
  for (const { rawSocket } of requests.splice(0)) rawSocket.destroy();
  refusals.length = 0;
});
after(() => {
  tcp.close();
  server.close();
});

async function serve(socket: Socket): Promise<void> {
  const look = (bytes: Buffer) => ({ kind: 'seen', value: bytes[0] === 0x16 ? 'tls' : 'plaintext' }) as const;
  const first = await peek(socket, { deadlineMs: 5_000, maxBytes: 1 }, look);
  if (first.kind === 'seen') {
    server.accept({ socket, source: elsewhere ?? formatRemoteAddress(socket), leave: () => undefined }, first.value);
  }
}

function nextRequest(): Promise<HttpConnectRequest> {
  return new Promise((resolve) => {
    arrived = resolve;
  });
}

const malformed: readonly (readonly [string, string])[] = [
  ['a line break in the authority', `CONNECT web.berlin:80\r\nX: y HTTP/1.1\r\n${HOST}\r\n`],
  ['a bare line feed in the authority', `CONNECT web.ber\nlin:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['userinfo', `CONNECT a@web.berlin:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['port 0', `CONNECT web.berlin:0 HTTP/1.1\r\n${HOST}\r\n`],
  ['port 65536', `CONNECT web.berlin:65536 HTTP/1.1\r\n${HOST}\r\n`],
  ['a signed port', `CONNECT web.berlin:+22 HTTP/1.1\r\n${HOST}\r\n`],
  ['a port with a space', `CONNECT web.berlin:22  HTTP/1.1\r\n${HOST}\r\n`],
  ['no port', `CONNECT web.berlin HTTP/1.1\r\n${HOST}\r\n`],
  ['an empty port', `CONNECT web.berlin: HTTP/1.1\r\n${HOST}\r\n`],
  ['an address literal', `CONNECT 127.0.0.1:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['a v6 literal', `CONNECT [::1]:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['one label', `CONNECT web:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['a duplicate Host', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Host: other.berlin:80\r\n\r\n`],
  ['a Host that is not the target', `CONNECT web.berlin:80 HTTP/1.1\r\nHost: db.berlin:80\r\n\r\n`],
  ['no Host in HTTP/1.1', 'CONNECT web.berlin:80 HTTP/1.1\r\n\r\n'],
  ['absolute form', `CONNECT http://web.berlin:80 HTTP/1.1\r\n${HOST}\r\n`],
  ['a path', `CONNECT web.berlin:80/x HTTP/1.1\r\n${HOST}\r\n`],
  ['origin form', `CONNECT / HTTP/1.1\r\n${HOST}\r\n`],
  ['obs-fold', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}X-A: b\r\n c\r\n\r\n`],
  [
    'Content-Length and Transfer-Encoding',
    `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\nabc`,
  ],
  ['a body by Content-Length', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Content-Length: 3\r\n\r\nabc`],
  ['two Content-Lengths', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Content-Length: 0\r\nContent-Length: 0\r\n\r\n`],
  ['Transfer-Encoding: xchunked', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Transfer-Encoding: xchunked\r\n\r\n`],
  ['Transfer-Encoding: chunked', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n`],
  ['a space before the colon of a header', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}X-A : b\r\n\r\n`],
  ['a NUL in a header', `CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}X-A: b\0c\r\n\r\n`],
  ['HTTP/0.9', 'CONNECT web.berlin:80\r\n\r\n'],
  ['HTTP/2.0', `CONNECT web.berlin:80 HTTP/2.0\r\n${HOST}\r\n`],
  ['no HTTP at all', 'SSH-2.0-OpenSSH_9.2\r\n\r\n'],
];

for (const [what, head] of malformed) {
  test(`A18: responds with 400 and closes without dialling on ${what}`, async () => {
    const client = await RawClient.connect(port);
    client.say(`${head}${good}`);
    const heard = await client.closes();
    assert.match(heard, /^HTTP\/1\.1 400 Bad Request\r\n/);
    assert.match(heard, /\r\nConnection: close\r\n/);
    assert.equal(heard.split('HTTP/1.1 4').length, 2, 'one answer only');
    assert.equal(requests.length, 0);
    assert.deepEqual(refusals, ['malformed']);
  });
}

test('tells a remote browser that connects without TLS to use https', async (t) => {
  t.after(() => (elsewhere = undefined));
  elsewhere = '10.0.0.9:4000';
  const client = await RawClient.connect(port);
  client.say('GET / HTTP/1.1\r\nHost: 10.0.0.1:7200\r\n\r\n');
  assert.match(await client.closes(), /^HTTP\/1\.1 403 [^]*this address requires https:\/\//);
});

test('responds with 431 to request headers longer than 72 KiB', async () => {
  const client = await RawClient.connect(port);
  client.say(`CONNECT web.berlin:80 HTTP/1.1\r\n${HOST}X-A: ${'b'.repeat(74_000)}\r\n\r\n`);
  assert.match(await client.closes(), /^HTTP\/1\.1 431 /);
  assert.equal(requests.length, 0);
});

test('responds with 405 and usage help to a plain HTTP proxy request', async () => {
  const client = await RawClient.connect(port);
  client.say(`GET http://web.berlin/ HTTP/1.1\r\nHost: web.berlin\r\n\r\n${good}`);
  const heard = await client.closes();
  assert.match(heard, /^HTTP\/1\.1 405 Method Not Allowed\r\n/);
  assert.match(heard, /\r\nAllow: CONNECT\r\n/);
  assert.match(heard, /curl -p -x/);
  assert.equal(requests.length, 0);
});

test('serves consecutive web UI requests on one connection, but not a later CONNECT', async () => {
  const client = await RawClient.connect(port);
  for (const path of ['/', '/mesh']) {
    client.say(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`);
    const [answer] = await once(client.socket, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
    assert.match(String(answer), /page for 127\.0\.0\.1/);
  }
  client.say(good);
  await client.closes();
  assert.equal(requests.length, 0);
});

test('passes a WebSocket upgrade to the web UI', async () => {
  const client = await RawClient.connect(port);
  client.say('GET /live HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  assert.equal(await client.closes(), 'a socket');
});

test('closes the connection if the body of an upgrade for the web UI is incomplete', async () => {
  const client = await RawClient.connect(port);
  client.say('GET /live HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nContent-Length: 9\r\n\r\n');
  assert.equal(await client.closes(), '');
});

test('accepts a valid CONNECT and leaves the data after its headers unread', async () => {
  const next = nextRequest();
  const client = await RawClient.connect(port);
  client.say(`${good}early bytes`);
  const request = await next;
  assert.deepEqual(request.target, { node: 'web', leaf: 'berlin', port: 80 });
  request.socket.on('data', (chunk: Buffer) => request.socket.end(`echo ${chunk.toString()}`));
  assert.equal(await client.closes(), 'echo early bytes');
});

test("accepts Node's fetch, which omits the default port from the Host header", async () => {
  const next = nextRequest();
  const program = "fetch('https://web.berlin/').catch(() => undefined)";
  const env = { NODE_USE_ENV_PROXY: '1', HTTPS_PROXY: `http://127.0.0.1:${port}` };
  const exited = promisify(execFile)(process.execPath, ['-e', program], { env, timeout: WAIT_MS });
  const { target, socket } = await Promise.race([next, exited.then(({ stderr }) => assert.fail(stderr))]);
  assert.deepEqual(target, { node: 'web', leaf: 'berlin', port: 443 });
  socket.end('HTTP/1.1 502 Bad Gateway\r\n\r\n');
  await exited;
});

test('accepts HTTP/1.0 without a Host header, as sent by nc', async () => {
  const next = nextRequest();
  const client = await RawClient.connect(port);
  client.say('CONNECT web.berlin:22 HTTP/1.0\r\n\r\n');
  assert.equal((await next).target.port, 22);
  client.socket.destroy();
});

test('accepts a request that arrives byte by byte', async () => {
  const next = nextRequest();
  const client = await RawClient.connect(port);
  client.socket.setNoDelay(true);
  for (const character of good) client.say(character);
  assert.equal((await next).target.node, 'web');
});

test('A13: closes a client that does not finish its request in time', async () => {
  const client = await RawClient.connect(port);
  client.say('CONNECT web.berlin:80 HTTP/1.1\r\n');
  assert.equal(await client.closes(), '');
  assert.deepEqual(refusals, ['deadline']);
});

test('A13: closes a client that stalls in its TLS handshake', async () => {
  const stalled = await RawClient.connect(port);
  stalled.say('\x16\x03\x01');
  assert.equal(await stalled.closes(), '');
});

test('accepts CONNECT over TLS', async () => {
  const next = nextRequest();
  const { ca } = credentials.authority;
  const options = { port, host: '127.0.0.1', ca, servername: 'xylem.internal', ALPNProtocols: ['http/1.1'] };
  const socket = tlsConnect(options);
  socket.write(good);
  await next;
  assert.equal(socket.alpnProtocol, 'http/1.1');
  socket.destroy();
});

test('preserves half-close over TLS in both directions', async () => {
  const { ca } = credentials.authority;
  const next = nextRequest();
  const raw = await RawClient.connect(port);
  const socket = tlsConnect({ socket: raw.socket, ca, servername: 'xylem.internal' });
  socket.end(`${good}question`);
  const request = await next;
  let asked = '';
  request.socket.on('data', (chunk: Buffer) => (asked += chunk.toString()));
  await once(request.socket, 'end');
  request.socket.end(`answer to ${asked}`);
  const [answer] = await once(socket, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
  assert.equal(String(answer), 'answer to question');
});

test('resets a client that is connected over TLS', async () => {
  const next = nextRequest();
  const socket = tlsConnect({ port, host: '127.0.0.1', ca: credentials.authority.ca, servername: 'xylem.internal' });
  socket.write(good);
  const request = await next;
  const failed = once(socket, 'error');
  request.rawSocket.resetAndDestroy();
  request.socket.destroy();
  const [error] = await failed;
  assert.equal(error.code, 'ECONNRESET');
});

test('an app gets the address in X-Forwarded-For only from a listed balancer', async (t) => {
  t.after(() => (elsewhere = undefined));
  const forwarded = 'X-Forwarded-For: 192.0.2.1, 192.0.2.7\r\n';
  for (const [peer, header, expected] of [
    ['127.0.0.2', '', '127.0.0.2'],
    ['127.0.0.2', forwarded, 'unknown'],
    ['127.0.0.9', forwarded, '192.0.2.7'],
  ]) {
    elsewhere = `${peer}:1`;
    const socket = connect(port, '127.0.0.1');
    socket.write(`GET / HTTP/1.1\r\nHost: ${APP}\r\n${header}Connection: close\r\n\r\n`);
    assert.equal(/from (.*);/.exec(await text(socket))?.[1], expected);
  }
});
