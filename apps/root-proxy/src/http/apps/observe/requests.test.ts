// @test-alone: it sets up tracing for its process.
/** Sends requests through two root proxies, of which only the first has a collector and a request log. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { connect } from 'node:http2';
import { json, text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket, WebSocketServer } from 'ws';
import { expectMetrics } from '../../../testing/scrape.ts';
import { World, claimedBy } from '../../../testing/world.ts';

const [HOST, PREVIEWS] = ['wiki.apps.example', '*.preview.example'];
const POLICY = `admins: [ada]
apps:
  ${HOST}: wiki.berlin:80
  '${PREVIEWS}': wiki.berlin:80
  away.apps.example: wiki.tokyo:80
rules: [{ name: all, allow: [alice], leaves: ['*'], nodes: [wiki] }]
`;
const [SERVER, CLIENT, FAILED] = [2, 3, 2];

const spans = [];
async function collect(request, response) {
  for (const { scopeSpans } of (await json(request)).resourceSpans)
    for (const { attributes, ...span } of scopeSpans.flatMap((scope) => scope.spans))
      spans.push({
        ...span,
        ...Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]])),
      });
  response.end('{}');
}
const collector = createServer((request, response) => void collect(request, response));
const app = createServer((request, response) => {
  if (request.url === '/cut') return void response.write('half', () => request.socket.destroy());
  if (request.url === '/hang') return void app.emit('hanging');
  response.writeHead(request.url === '/broken' ? 500 : 200).end(JSON.stringify(request.headers));
});
new WebSocketServer({ server: app }).on('connection', (socket) => socket.close());
let world, p1, p2;

before(async () => {
  await Promise.all([collector, app].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  world = await World.create(undefined, POLICY);
  world.nodes.set('wiki', app.address().port);
  p1 = await world.proxy('p1', { otlpEndpoint: `http://127.0.0.1:${collector.address().port}`, logsRequests: true });
  p2 = await world.proxy('p2');
  await world.agent('berlin', 'a1');
  await eventually('both root proxies are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
});
after(async () => {
  await world.close();
  for (const server of [app, collector]) server.close().closeAllConnections();
});

const asAlice = (host = HOST) => ({ host, 'xylem-authorization': `Bearer ${world.token('alice')}` });
const open = (proxy, path, headers, method = 'GET') =>
  get({ host: '127.0.0.1', port: proxy.ports.public, path, method, headers, agent: false });
const send = async (...request) => text((await once(open(...request), 'response'))[0]);
const findLine = (path) => eventually(() => p1.log.find((line) => line.event === 'app.request' && line.path === path));
async function findSpans(path) {
  const { trace_id: id } = await findLine(path);
  await eventually(() => spans.some(({ traceId, kind }) => traceId === id && kind === SERVER));
  return spans.filter(({ traceId }) => traceId === id);
}

test("a request joins the caller's trace, although the caller does not sample it, and the app continues it", async () => {
  const [traceId, parent] = ['c'.repeat(32), 'd'.repeat(16)];
  const headers = { ...asAlice(), traceparent: `00-${traceId}-${parent}-00`, tracestate: 'a=b' };
  const received = JSON.parse(await send(p1, '/s/aB3dEf9HkLm2NpQ?token=hunter2', headers));
  const trace = await findSpans('/s/REDACTED');
  const below = (spanId) => trace.filter(({ parentSpanId }) => parentSpanId === spanId);
  const [server] = below(parent);
  const [client] = below(server.spanId);
  assert.partialDeepStrictEqual(server, { name: 'GET', kind: SERVER, 'user.id': 'alice', 'xylem.app': HOST });
  assert.partialDeepStrictEqual(client, { kind: CLIENT, 'url.full': 'http://wiki.berlin:80/s/REDACTED' });
  assert.deepEqual(
    below(client.spanId).map(({ name }) => name),
    ['xylem.dial', 'xylem.app.wait'],
  );
  assert.deepEqual([received.traceparent, received.tracestate], [`00-${traceId}-${client.spanId}-01`, 'a=b']);
  const line = await findLine('/s/REDACTED');
  assert.partialDeepStrictEqual(line, { app: HOST, user: 'alice', method: 'GET', status: 200, trace_id: traceId });
  assert.ok(line.dialMs <= line.firstByteMs && line.firstByteMs <= line.durationMs);
  assert.doesNotMatch(JSON.stringify([spans, p1.log]), /hunter2|aB3dEf9/);
});

test('a malformed trace context starts a new trace, and passes through unchanged without a collector', async () => {
  const headers = { ...asAlice(), traceparent: '00-nonsense', tracestate: 'a=b' };
  const [traced, plain] = await Promise.all([p1, p2].map(async (proxy) => JSON.parse(await send(proxy, '/', headers))));
  assert.match(`${traced.traceparent} ${traced.tracestate}`, /^00-\w{32}-\w{16}-01 undefined$/);
  assert.deepEqual([plain.traceparent, plain.tracestate], ['00-nonsense', 'a=b']);
  assert.ok(!p2.log.some(({ event }) => event === 'app.request'));
});

test('every kind of outcome is logged, and marks the spans as the conventions say', async (t) => {
  const url = `127.0.0.1:${p1.ports.public}`;
  const session = connect(`http://${url}`);
  t.after(() => session.destroy());
  const { host, ...credential } = asAlice('a.preview.example');
  await text(session.request({ ':path': '/h2', ':authority': host, ...credential }));
  await once(new WebSocket(`ws://${url}/socket`, { headers: asAlice() }), 'close');
  await send(p1, '/dav', asAlice('b.preview.example'), 'PROPFIND');
  await send(p1, '/refused', { host: HOST });
  await send(p1, '/broken', asAlice());
  await send(p1, '/away', asAlice('away.apps.example'));
  await assert.rejects(send(p1, '/cut', asAlice()));
  const hanging = open(p1, '/hang', asAlice()).on('error', () => undefined);
  await once(app, 'hanging');
  hanging.destroy();
  for (const [path, status, expected] of [
    ['/h2', 200, ['GET', 'GET']],
    ['/socket', 101, ['GET', 'GET']],
    ['/dav', 200, ['HTTP', 'HTTP']],
    ['/refused', 401, ['GET']],
    ['/broken', 500, ['GET 500', 'GET 500']],
    ['/away', 503, ['GET no-such-leaf', 'GET 503']],
    ['/cut', 200, ['GET', 'GET truncated']],
    ['/hang', 0, ['GET', 'GET']],
  ]) {
    assert.equal((await findLine(path)).status, status, path);
    const http = (await findSpans(path)).filter(({ name }) => !name.startsWith('xylem.'));
    const outcomes = http.map((span) =>
      span.status.code === FAILED ? `${span.name} ${span['error.type']}` : span.name,
    );
    assert.deepEqual(outcomes, expected, path);
  }
  await expectMetrics(p1.ports.ops, {
    [`xylem_app_request_seconds_count{app="${PREVIEWS}"}`]: 2,
    [`xylem_app_request_errors_total{app="${PREVIEWS}"}`]: 0,
    [`xylem_app_request_errors_total{app="${HOST}"}`]: 2,
  });
});

test("an app's recent requests are summed over the root proxies, and a missing one is named", async () => {
  const ask = async (query = '') =>
    JSON.parse(await send(p1, `/v1/app-traffic${query}`, { authorization: `Bearer ${world.token('ada')}` }));
  const { apps, omission } = await ask();
  assert.deepEqual(
    [apps.map(({ app: name, requests, errors }) => `${name} ${requests} ${errors}`), omission],
    [[`${PREVIEWS} 2 0`, 'away.apps.example 1 1', `${HOST} 8 2`], undefined],
  );
  await p2.kill();
  const partial = await ask(`?app=${HOST}`);
  assert.deepEqual(
    partial.apps.map(({ requests }) => requests),
    [7],
  );
  assert.match(partial.omission, /root proxy p2 /);
});
