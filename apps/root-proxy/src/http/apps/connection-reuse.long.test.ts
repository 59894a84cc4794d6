import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Lane } from '@xylem/connection';
import { startNginx } from '@xylem/testkit';
import { PROMPT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { claimedBy, connectThrough, World } from '../../testing/world.ts';
import { AgentLanePool } from '../../tunnels/lane-pool.ts';

const POLICY = `apps:
  plain.test: plain.berlin:80
  secure.test: https://secure.berlin:80
  nginx.test: { upstream: 'nginx.berlin:80', protocol: http2 }
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }]`;
const LIMIT = { dialsPerSecond: 1_000, dialBurst: 1_000, connections: 20 };

let [world, proxy, agent, session, nginx] = [];
const servers = [];
const posted = [];

async function serve(request, response) {
  if (request.url === '/events') return response.writeHead(200, { 'content-type': 'text/event-stream' }).write('\n');
  if (request.method === 'POST') posted.push(await text(request));
  if (request.url === '/close') response.setHeader('Connection', 'close');
  return response.end(String(request.socket.remotePort));
}

function start(host, path, { user = 'alice', method = 'GET', body } = {}) {
  const own = { 'xylem-authorization': `Bearer ${world.token(user)}`, 'user-agent': 'Mozilla/5.0' };
  return session.request({ ':authority': host, ':path': path, ':method': method, ...own }).end(body);
}

async function send(...request) {
  const stream = start(...request);
  const [[headers], body] = await Promise.all([once(stream, 'response'), text(stream)]);
  assert.ok(headers[':status'] < 300, `${headers[':status']} ${body}`);
  return body;
}

before(async () => {
  world = await World.create(undefined, POLICY);
  const options = { ...(await world.credentials.material({ kind: 'proxy', proxy: 'app' })), keepAliveTimeout: 0 };
  for (const [name, create] of Object.entries({ plain: createServer, secure: createHttpsServer })) {
    servers.push(create(options, (...pair) => void serve(...pair)).listen(0, '127.0.0.1'));
    await once(servers.at(-1), 'listening');
    world.nodes.set(name, servers.at(-1).address().port);
  }
  nginx = await startNginx(
    join(world.tempDir, 'nginx'),
    (address) => `server { listen ${address} http2; root ${world.tempDir}/nginx; dav_methods PUT; }`,
  );
  world.nodes.set('nginx', nginx.port);
  world.agentKeys = { drain: { deadlineMs: 600_000 } };
  proxy = await world.proxy('p1', { limits: { perUser: LIMIT, perLeaf: { ...LIMIT, connections: 500 } } });
  agent = await world.agent('berlin', 'a1');
  await eventually('the claim', () => claimedBy(proxy, 'a1'));
  session = connect(`http://127.0.0.1:${proxy.ports.public}`, { maxSessionMemory: 100 });
});
after(async () => {
  session.destroy();
  for (const server of servers) server.close().closeAllConnections();
  await nginx.stop();
  await world.close();
});

test('a connection that the app closes leaves its lane open', async (t) => {
  const opened = t.mock.method(AgentLanePool.prototype, 'opened');
  for (const host of ['plain.test', 'secure.test', 'plain.test', 'secure.test']) {
    await send(host, '/close');
    await eventually('the connection to close', () => proxy.status().dials.openConnections === 0);
  }
  assert.equal(opened.mock.callCount(), 1);
});

test('a later click reuses the connection, and a later form travels with a new dial and arrives once', async (t) => {
  const click = () => Promise.all(['plain.test', 'secure.test'].map((host) => send(host, '/')));
  const ports = await click();
  await delay(6_000);
  assert.deepEqual(await click(), ports);
  await delay(1_000);
  const sent = t.mock.method(Lane.prototype, 'send');
  assert.notEqual(await send('plain.test', '/', { method: 'POST', body: 'a=1' }), ports[0]);
  const early = sent.mock.calls.map((call) => call.arguments[0]).find(({ $case }) => $case === 'earlyData');
  assert.match(String(early?.value.payload), /^POST \/ [^]*a=1/);
  assert.deepEqual(posted, ['a=1']);
});

test("pictures load beside six event streams, and idle connections do not use up the user's limit", async () => {
  const user = 'bob';
  const streams = Array.from({ length: 6 }, () => start('plain.test', '/events', { user }));
  await Promise.all(streams.map((stream) => once(stream, 'data')));
  await Promise.all(Array.from({ length: 120 }, () => send('plain.test', '/', { user })));
  const clients = [];
  while (clients.length < 15) clients.push(await connectThrough(proxy, 'plain.berlin:80', world.token(user)));
  assert.equal(clients.filter(({ head }) => head.startsWith('HTTP/1.1 200')).length, 14);
  for (const { client } of clients) client.socket.destroy();
  for (const stream of streams) stream.destroy();
});

test("no request is lost or delivered twice at nginx's GOAWAY", async () => {
  const body = 'x'.repeat(12_000);
  await send('nginx.test', '/picture', { method: 'PUT', body });
  let next = 1;
  const work = async () => {
    for (let index = next++; index < 2_100; index = next++) {
      if (index % 4 > 0) assert.equal(await send('nginx.test', `/picture?${index}`), body);
      else await send('nginx.test', `/${index}`, { method: 'PUT', body });
      if (index % 4 === 0) assert.equal(readFileSync(join(world.tempDir, 'nginx', `${index}`), 'utf8'), body);
    }
  };
  await Promise.all(Array.from({ length: 100 }, work));
  // nginx logs a request after it has sent the response.
  const served = await eventually(
    () => readFileSync(join(world.tempDir, 'nginx/access.log'), 'utf8').match(/\S+ HTTP\/2.0/g),
    (lines) => new Set(lines).size >= 2_100,
  );
  assert.deepEqual([served.length, new Set(served).size], [2_100, 2_100]);
});

test('a stopping agent does not wait for the timeout of idle connections', { timeout: 5 * PROMPT_MS }, async () => {
  await nginx.stop();
  await send('plain.test', '/');
  await agent.stop();
  await eventually('the connection to close', () => proxy.status().dials.openConnections === 0);
});
