/** Restarts each part of the path, and sends a request of each kind into the gap. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { INVENTORY_PREFIX, Secret } from '@xylem/pki';
import { logIn, sendPublishRequest } from '@xylem/api';
import { GrpcChannel } from '@xylem/grpc';
import { readHostPort } from '@xylem/net';
import { freeAddress } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { admin, AdminService } from '@xylem/wire/admin';
import { DOMAIN } from './testing/credentials.ts';
import { buildOpenMessage, laneTo, signed } from './testing/user-channel.ts';
import { claimedBy, WITHOUT_TUNNELS, World } from './testing/world.ts';

/** A drain that waits for this deadline outlasts its test. */
const PATIENT = { drain: { spreadMs: 50, deadlineMs: 3_600_000 } };
/** How long a part stays away after the requests were sent. */
const GAP_MS = 500;
const SERVED = { app: 'page', port: 'page', connect: 'connected' };

const freePort = async () => readHostPort(await freeAddress()).port;

async function deploy(t) {
  const published = await freePort();
  const rule = `{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], publish: [${published}] }`;
  const world = await World.create(undefined, `apps: { app.localhost: 'web.berlin:80' }\nrules: [${rule}]\n`);
  const app = createServer((request, response) => {
    if (request.url === '/') response.end('page');
    else if (request.url === '/events')
      response.setHeader('content-type', 'text/event-stream').write('data: hello\n\n');
    else app.emit('held', response);
  });
  await once(app.listen(0, '127.0.0.1'), 'listening');
  t.after(async () => {
    app.close().closeAllConnections();
    await world.close();
  });
  world.nodes.set('web', app.address().port);
  const alice = await world.credentials.material({ kind: 'user', user: 'alice' });

  const browse = async ({ ports }, path) => {
    const headers = { host: 'app.localhost', 'xylem-authorization': `Bearer ${world.token('alice')}` };
    const [response] = await once(
      get({ host: '127.0.0.1', port: ports.public, path, headers, agent: false }),
      'response',
    );
    return response.on('error', () => undefined);
  };
  const requests = {
    app: async (proxy) => text(await browse(proxy, '/')),
    async port() {
      const socket = connect(published, '127.0.0.1');
      socket.write('GET / HTTP/1.0\r\n\r\n');
      return (await text(socket)).split('\r\n\r\n')[1];
    },
    async connect({ ports, id }) {
      const lane = await laneTo(t, ports.public, alice);
      lane.send(buildOpenMessage(signed(alice, id), { timeoutMs: 0 }));
      const { value } = await lane.next(WAIT_MS);
      lane.close();
      return value.detail || 'connected';
    },
  };
  const request = async (proxy, kinds = Object.keys(requests)) =>
    Object.fromEntries(await Promise.all(kinds.map(async (kind) => [kind, await requests[kind](proxy).catch(String)])));

  async function publish(proxy) {
    const tls = await world.credentials.source({ kind: 'user', user: 'admin@r1' });
    const channel = new GrpcChannel({
      address: `127.0.0.1:${world.registryPort}`,
      serverName: `registry.${DOMAIN}`,
      tls,
    });
    const user = { name: 'bob', password: 'a long password', replace: true };
    await channel
      .unary(AdminService.putUser, admin.PutUserRequest.fromPartial(user), WAIT_MS)
      .finally(() => channel.close());
    const [directory, addresses] = [`${world.tempDir}/bob`, [{ host: '127.0.0.1', port: world.registry.enrolPort }]];
    const proof = { kind: 'password', user: 'bob', password: new Secret(user.password) };
    await logIn({ directory, addresses, domain: DOMAIN, trust: world.credentials.authority.ca, proof });
    await sendPublishRequest(directory, { at: String(published), to: 'web.berlin:80' });
    await isPublished(proxy);
  }
  return { world, app, browse, request, publish };
}

const isPublished = ({ log }) =>
  eventually('the port is open', () => log.some(({ event }) => event === 'publish.opened'));

async function deployOne(t) {
  const deployment = await deploy(t);
  const proxy = await deployment.world.proxy('p1', PATIENT);
  const agent = await deployment.world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(proxy, 'a1'));
  return { ...deployment, proxy, agent };
}

test('the last root proxy does not wait for an idle event stream', async (t) => {
  const { proxy, browse } = await deployOne(t);
  await once(await browse(proxy, '/events'), 'data');
  await proxy.stop();
  assert.equal(proxy.log.find(({ event }) => event === 'drain.finished').cutConnections, 1);
});

test('root proxies that stop together do not wait for an idle event stream', async (t) => {
  const { world, proxy, browse } = await deployOne(t);
  const second = await world.proxy('p2', PATIENT);
  await eventually('they are peers', () => proxy.status().peers.length + second.status().peers.length === 2);
  await once(await browse(proxy, '/events'), 'data');
  await Promise.all([proxy.stop(), second.stop()]);
  assert.equal(proxy.log.find(({ event }) => event === 'drain.finished').cutConnections, 1);
});

test('the last root proxy keeps serving while it waits for a download and a slow request', async (t) => {
  const { world, app, proxy, browse, request, publish } = await deployOne(t);
  await publish(proxy);
  const file = Buffer.alloc(64_000_000);
  app.once('held', (response) => response.end(file));
  const download = await browse(proxy, '/download');
  const slow = browse(proxy, '/slow');
  const [held] = await once(app, 'held');
  const stopped = proxy.stop();
  world.balancer.backends.push(proxy.ports.public);
  assert.deepEqual(await request(proxy), SERVED);
  held.end('late');
  assert.equal(await text(await slow), 'late');
  assert.equal((await text(download)).length, file.length);
  await stopped;
});

test('the last root proxy waits for a request that its app answers after more than 10 s', async (t) => {
  const { world, app, proxy, browse, request } = await deployOne(t);
  const slow = browse(proxy, '/slow');
  const [held] = await once(app, 'held');
  const stopped = proxy.stop();
  world.balancer.backends.push(proxy.ports.public);
  await delay(11_500);
  assert.deepEqual(await request(proxy, ['app']), { app: 'page' });
  held.write('la');
  await delay(3_000);
  held.end('te');
  assert.equal(await text(await slow), 'late');
  await stopped;
});

test('requests wait for the policy and the agents of a root proxy that has just started', async (t) => {
  const { world, proxy, request, publish } = await deployOne(t);
  await world.join('berlin', 'a1');
  await publish(proxy);
  await eventually(
    'the registry lists the node',
    () => world.registry.authority.store.mirror.range(INVENTORY_PREFIX)[0],
  );
  await proxy.stop();
  const gate = Promise.withResolvers();
  const relay = createTcpServer((socket) => {
    gate.promise.then(() => pipeline(socket, connect(world.registryPort, '127.0.0.1'), socket)).catch(() => undefined);
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  t.after(() => relay.close());
  const next = await world.proxy('p1', { registryPort: relay.address().port });
  world.balancer.backends = [];
  const early = request(next, ['app', 'connect']);
  await delay(GAP_MS);
  gate.resolve();
  await isPublished(next);
  const late = request(next, ['port']);
  await delay(GAP_MS);
  world.balancer.backends = [next.ports.public];
  assert.deepEqual({ ...(await early), ...(await late) }, SERVED);
});

for (const [name, isThroughPeer, hasSibling] of [
  ['an agent that restarts', false, false],
  ['one of two agents that restarts', false, true],
  ["a peer's agent that restarts", true, false],
]) {
  test(`requests wait for ${name}`, async (t) => {
    const { world, request, publish } = await deploy(t);
    const entry = await world.proxy('p1', isThroughPeer ? WITHOUT_TUNNELS : {});
    await publish(entry);
    const holder = isThroughPeer ? await world.proxy('p2') : entry;
    if (isThroughPeer) world.balancer.backends = [holder.ports.public];
    const agent = await world.agent('berlin', 'a1');
    await eventually('it is claimed', () => claimedBy(holder, 'a1'));
    world.agentKeys = { nodes: [] };
    if (hasSibling) await world.agent('berlin', 'a2');
    world.agentKeys = {};
    await eventually('they are connected', () => holder.status().root.tunnels.length === (hasSibling ? 2 : 1));
    await agent.stop();
    const answers = request(entry);
    await delay(GAP_MS);
    await world.agent('berlin', 'a1');
    assert.deepEqual(await answers, SERVED);
  });
}

test('requests wait for a registry that restarts', async (t) => {
  const { world, proxy, request, publish } = await deployOne(t);
  await publish(proxy);
  await world.registry.stop();
  const answers = request(proxy);
  await world.startRegistry();
  assert.deepEqual(await answers, SERVED);
});
