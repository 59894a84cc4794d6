import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { GrpcChannel } from '@xylem/grpc';
import { TransportSelector, WEBSOCKET_TRANSPORT_PATH } from '@xylem/net';
import { eventually } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';
import { createWebSocketStream, WebSocket } from 'ws';
import { DOMAIN } from '../testing/credentials.ts';
import { RawClient } from '../testing/raw-client.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

const BALANCER = '127.0.0.2';

let world: World;
let proxy: WorldProxy;

before(async () => {
  world = await World.create();
  proxy = await world.proxy('p1', { http: { listen: '127.0.0.1:0', balancers: [`${BALANCER}/32`, '10.9.0.0/16'] } });
  await world.proxy('p2');
  await eventually('p1 knows p2', () => proxy.status().peers.includes('p2'));
});
after(() => world.close());

/** Sends a request to the plain HTTP listener and returns the status and the body. */
async function send(path: string, headers: OutgoingHttpHeaders = {}, method = 'GET'): Promise<string> {
  const sent = request({ host: '127.0.0.1', port: proxy.ports.http, path, headers, method, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return `${response.statusCode} ${await text(response)}`;
}

/** Sends `bytes` inside a WebSocket, and returns the log line with which the root proxy rejects them. */
async function rejectionOf(bytes: string, localAddress: string, forwardedFor?: string) {
  const seen = proxy.log.length;
  const headers = forwardedFor === undefined ? {} : { 'x-forwarded-for': forwardedFor };
  const socket = new WebSocket(`ws://127.0.0.1:${proxy.ports.http}${WEBSOCKET_TRANSPORT_PATH}`, {
    localAddress,
    headers,
  });
  await once(socket, 'open');
  socket.send(Buffer.from(bytes));
  await once(socket, 'close');
  return eventually('it is logged', () => proxy.log.slice(seen).find(({ event }) => event === 'handshake.failed'));
}

test('a WebSocket on the TLS port reaches the root proxy that the inner server name selects', async () => {
  for (const name of ['p1', 'p2']) {
    const channel = new GrpcChannel({
      address: `127.0.0.1:${proxy.ports.public}`,
      transport: new TransportSelector({ mode: 'websocket' }),
      tls: await world.credentials.source({ kind: 'user', user: 'alice' }),
      serverName: `${name}.${DOMAIN}`,
      timeoutMs: 30_000,
    });
    try {
      assert.equal((await channel.unary(AccessService.getStatus, {}, 30_000)).answeredBy, name);
      assert.equal(channel.peer?.address, `127.0.0.1:${proxy.ports.public}`);
    } finally {
      channel.close();
    }
  }
});

test('a WebSocket accepts a valid certificate, and rejects an expired one', async (t) => {
  /** Returns `data` if the gRPC server sends its HTTP/2 settings, and `close` if the connection ends first. */
  const present = async ({ ca, cert, key }: typeof expired): Promise<string> => {
    const outer = new WebSocket(`ws://127.0.0.1:${proxy.ports.http}${WEBSOCKET_TRANSPORT_PATH}`);
    t.after(() => outer.terminate());
    await once(outer, 'open');
    const options = { ca, cert, key: key.reveal(), servername: `p1.${DOMAIN}`, ALPNProtocols: ['h2'] };
    const inner = connectTls({ ...options, socket: createWebSocketStream(outer), rejectUnauthorized: false });
    inner.on('error', () => undefined);
    return Promise.race([
      new Promise<string>((resolve) => inner.once('data', () => resolve('data'))),
      once(outer, 'close').then(() => 'close'),
    ]);
  };
  const issue = (ttlMs: number) => world.credentials.authority.issue({ kind: 'user', user: 'alice' }, ttlMs);
  const expired = await issue(1);
  assert.equal(await present(await issue(3_600_000)), 'data');
  const { validToDate } = new X509Certificate(expired.cert);
  await eventually('it has expired', () => Date.now() > validToDate.getTime() + 1_000);
  assert.equal(await present(expired), 'close');
});

test('a WebSocket carries only TLS, so it cannot reach the plaintext services for loopback clients', async () => {
  for (const bytes of ['CONNECT echo.berlin:7 HTTP/1.1\r\n\r\n', 'SSH-2.0-x\r\n', 'PROXY TCP4 1.1.1.1 1.1.1.1 1 1\r\n'])
    assert.match(String((await rejectionOf(bytes, '127.0.0.1'))['detail']), /carries only the TLS connections/);
});

test('A67: a forged X-Forwarded-For does not change the client address', async () => {
  const sourceOf = async (from: string, header: string): Promise<string> =>
    String((await rejectionOf('x', from, header))['source']).replace(/:\d+$/, '');
  assert.equal(await sourceOf('127.0.0.1', '192.0.2.1'), '127.0.0.1');
  assert.equal(await sourceOf('127.0.0.1', `192.0.2.1, ${BALANCER}`), '127.0.0.1');
  const warnings = proxy.log.filter(({ event }) => event === 'request.forwarded_for_ignored');
  assert.equal(warnings.length, 1);
  assert.match(String(warnings[0]?.['detail']), /add it to http\.balancers/);

  assert.equal(await sourceOf(BALANCER, '198.51.100.7'), '198.51.100.7');
  assert.equal(await sourceOf(BALANCER, '192.0.2.1, 198.51.100.7'), '198.51.100.7');
  assert.equal(await sourceOf(BALANCER, '192.0.2.1, 198.51.100.7:4711, 10.9.1.1'), '198.51.100.7');
  assert.equal(await sourceOf(BALANCER, '10.9.1.1, [2001:DB8::1]:4711'), '[2001:db8::1]');
  assert.equal(await sourceOf(BALANCER, '::ffff:198.51.100.7'), '198.51.100.7');
  assert.equal(await sourceOf(BALANCER, '192.0.2.1, <script>'), BALANCER);
  assert.equal(await sourceOf(BALANCER, ''), BALANCER);
});

test('each request on a balancer connection has its own client address', async () => {
  const client = connect({ host: '127.0.0.1', port: proxy.ports.http ?? 0, localAddress: BALANCER }).resume();
  const seen = proxy.log.length;
  client.write('GET /api/challenge HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n');
  client.write(`GET ${WEBSOCKET_TRANSPORT_PATH} HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.2\r\n\r\n`);
  await once(client, 'close');
  const line = proxy.log.slice(seen).find(({ event }) => event === 'request.rejected');
  assert.match(String(line?.['source']), /^192\.0\.2\.2:/);
});

test('rejects transport requests without an upgrade, and those of web pages', async () => {
  assert.match(await send(WEBSOCKET_TRANSPORT_PATH), /^426 .*enable WebSockets/);
  const upgrade = { connection: 'Upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' };
  assert.match(await send(WEBSOCKET_TRANSPORT_PATH, { ...upgrade, 'sec-websocket-key': 'short' }), /^426 /);
  const fromPage = { ...upgrade, 'sec-websocket-key': 'dGhlIHNhbXBsZSBub25jZQ==', origin: 'https://other.example' };
  assert.match(await send(WEBSOCKET_TRANSPORT_PATH, fromPage), /^403 .*not available to web pages/);
});

test('the plain HTTP listener serves the web UI to https:// pages only, and no CONNECT', async () => {
  const host = 'root.example';
  const navigation = { 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document', accept: 'text/html' };
  assert.match(await send('/', { host, ...navigation }), /^200 <!doctype html>/i);
  assert.match(await send('/api/sign-out', { host, origin: `https://${host}` }, 'POST'), /^200 /);
  assert.match(await send('/api/sign-out', { host, origin: `http://${host}` }, 'POST'), /^403 .*requires https/);
  assert.match(await send('/api/sign-out', { host, origin: 'https://other.example' }, 'POST'), /^403 /);
  const client = await RawClient.connect(proxy.ports.http ?? 0);
  client.say('CONNECT echo.berlin:7 HTTP/1.1\r\nHost: echo.berlin:7\r\n\r\n');
  assert.match(await client.closes(), /^HTTP\/1.1 403 [^]*CONNECT is not available on http\.listen/);
});
