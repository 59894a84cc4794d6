import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Agent, createServer, request } from 'node:http';
import type { IncomingMessage, RequestListener, RequestOptions, Server } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Http1Exchange } from './client/http1-exchange.ts';
import { HttpForwarder } from './forwarder.ts';
import type { ForwardingError } from './forwarding-error.ts';

async function listen(t: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

const editRetry = (sent, status) => (status === 418 ? [...sent, ['Attempt', 'second']] : undefined);

/** Starts a server and a proxy in front of it, and returns the request options that reach the proxy. */
async function startProxy(t: TestContext, serve: RequestListener, timeoutMs?: number): Promise<RequestOptions> {
  const upstreamPort = await listen(t, createServer({ keepAliveTimeout: 0 }, serve));
  const forwarder = new HttpForwarder({ responseTimeoutMs: timeoutMs });
  t.after(() => forwarder.close());
  const proxy = createServer((incoming, response) => {
    const exchange = new Http1Exchange(incoming, response);
    const dial = () => Promise.resolve({ stream: connect(upstreamPort, '127.0.0.1') });
    forwarder
      .forward(exchange, { poolKey: 'one', dial, target: exchange.target, editRetry })
      .catch(({ status, failure }: ForwardingError) => exchange.fail({ status, text: failure, headers: [] }));
  });
  return { host: '127.0.0.1', port: await listen(t, proxy), agent: false };
}

async function send(options: RequestOptions, body?: string): Promise<string> {
  const [response] = (await once(request(options).end(body), 'response')) as [IncomingMessage];
  return `${response.statusCode} ${await text(response)}`;
}

for (const [name, headers, isAwaited] of [
  ['a response that pauses', {}, true],
  ['an event stream', { 'content-type': 'text/event-stream' }, false],
] as const) {
  test(`${name} counts as answered ${isAwaited ? 'only at its end' : 'at once'}`, async (t) => {
    const forward = t.mock.method(HttpForwarder.prototype, 'forward');
    const end = Promise.withResolvers<void>();
    const proxy = await startProxy(t, (_incoming, response) => {
      response.writeHead(200, headers).write('first');
      void end.promise.then(() => response.end());
    });
    await once(request(proxy).end(), 'response');
    const answered = (forward.mock.calls[0].this as HttpForwarder).answered();
    assert.equal(await Promise.race([answered.then(() => false), setImmediate(true)]), isAwaited);
    end.resolve();
    await answered;
  });
}

test('a route may repeat a request once, unless the request has a body', async (t) => {
  const proxy = await startProxy(t, ({ headers }, response) => response.writeHead(418).end(headers.attempt ?? 'first'));
  const move = { ...proxy, method: 'MOVE', headers: { 'content-length': 0 } };
  assert.equal(await send(move), '418 second');
  assert.equal(await send({ ...move, headers: {} }, 'body'), '418 first');
});

for (const [probed, expected] of [
  [207, 'second'],
  [405, 'second'],
  [501, 'second'],
  [404, 'first'],
  [502, 'first'],
  [0, 'first'],
] as const)
  test(`a refused move gets its ${expected} response if the look at its source gets ${probed}`, async (t) => {
    const proxy = await startProxy(t, ({ method, headers, socket }, response) => {
      if (method === 'MOVE') response.writeHead(418).end(headers.attempt ?? 'first');
      else if (probed === 0 || headers.depth !== '0') socket.destroy();
      else response.writeHead(probed).end();
    });
    assert.equal(await send({ ...proxy, method: 'MOVE', headers: { 'content-length': 0 } }), `418 ${expected}`);
  });

test('a server that never responds gets a 504', async (t) => {
  assert.equal(await send(await startProxy(t, () => undefined, 50)), '504 response-timeout');
});

test('a connection that NTLM authenticated is used by its own client only', async (t) => {
  const proxy = await startProxy(t, ({ socket }, response) => response.end(String(socket.remotePort)));
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  const own = await send({ ...proxy, agent, headers: { authorization: 'NTLM TlRMTVNTUAAB' } });
  assert.notEqual(await send(proxy), own);
  assert.equal(await send({ ...proxy, agent }), own);
});

test('only a safe request is repeated after a pooled connection fails', async (t) => {
  // A POST reuses a connection only within a second of its last use.
  t.mock.method(performance, 'now', () => 0);
  const used = new WeakSet<object>();
  const proxy = await startProxy(t, ({ socket }, response) => {
    if (used.has(socket)) return void socket.end();
    used.add(socket);
    response.end('ok');
  });
  assert.deepEqual([await send(proxy), await send(proxy)], ['200 ok', '200 ok']);
  assert.equal(await send({ ...proxy, method: 'POST' }), '502 closed');
});

test('a server that accepts an upload early still receives all of it', async (t) => {
  const received = Promise.withResolvers<string>();
  const proxy = await startProxy(t, (incoming, response) => {
    received.resolve(text(incoming));
    response.writeHead(202).end();
  });
  const upload = request({ ...proxy, method: 'PUT', headers: { connection: 'keep-alive' } });
  upload.write('first');
  await once(upload, 'response');
  upload.end(' last');
  assert.equal(await received.promise, 'first last');
});

test('a client that disconnects after an early response releases the connection to the server', async (t) => {
  const closed = Promise.withResolvers<void>();
  const proxy = await startProxy(t, (incoming, response) => {
    incoming.socket.setTimeout(0).on('close', () => closed.resolve());
    response.writeHead(202).end();
  });
  const upload = request({ ...proxy, method: 'PUT', headers: { connection: 'keep-alive' } });
  upload.write('first');
  await once(upload, 'response');
  upload.on('error', () => undefined).destroy();
  await closed.promise;
});

test('requests beyond the limit of concurrent ones wait for their turn', async (t) => {
  const held: (() => void)[] = [];
  const connections = new Set<object>();
  const proxy = await startProxy(t, ({ socket }, response) => {
    connections.add(socket);
    held.push(() => response.end('ok'));
    if (connections.size >= 128) for (const respond of held.splice(0)) respond();
  });
  const responses = await Promise.all(Array.from({ length: 150 }, () => send(proxy)));
  assert.deepEqual([new Set(responses), connections.size], [new Set(['200 ok']), 128]);
});
