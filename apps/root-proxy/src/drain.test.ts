import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, beforeEach, test } from 'node:test';
import { PROMPT_MS } from '@xylem/testkit/deadlines';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import { alwaysFirstBackend, roundRobin } from './testing/balancer.ts';
import { RawClient } from './testing/raw-client.ts';
import { claimedBy, connectThrough, World } from './testing/world.ts';

let world: World;

beforeEach(async () => {
  world = await World.create();
  await world.echoNode('web');
});
afterEach(() => world.close());

test('a drain is announced before anything closes, and an open connection finishes', async () => {
  const [p1, p2] = [await world.proxy('p1'), await world.proxy('p2')];
  const agent = await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
  const { client } = await connectThrough(p1, 'web.berlin:80');
  const stopped = p1.stop();
  await eventually(
    'the agent knows',
    () => agent.status().entries.some(({ proxy, state }) => proxy === 'p1' && state === 'draining'),
    { intervalMs: 10 },
  );
  await assert.rejects(RawClient.connect(p1.ports.public), /ECONNREFUSED/);
  client.say('still served');
  await client.waitToReceive('still served');
  client.socket.end();
  assert.ok((await client.closes()).endsWith('still served'));
  await stopped;
  await eventually('p2 saw it leave', () => !p2.status().peers.includes('p1'), PROMPTLY);
  assert.equal(p1.log.find(({ event }) => event === 'drain.finished')?.['cutConnections'], 0);
});

test('a request that is still arriving when a drain begins is served', async () => {
  const [p1, p2] = [await world.proxy('p1'), await world.proxy('p2')];
  await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
  const client = await RawClient.connect(p1.ports.public);
  client.say('CONNECT web.berlin:80 HTTP/1.1\r\nHost: web.berlin:80\r\n');
  // After a later connection has been served, the root proxy has read the first one too.
  (await connectThrough(p1, 'web.berlin:80')).client.socket.end();
  const stopped = p1.stop();
  await assert.rejects(RawClient.connect(p1.ports.public), /ECONNREFUSED/);
  client.say(`Proxy-Authorization: Bearer ${p1.token('alice')}\r\n\r\n`);
  assert.match(await client.waitToReceive('\r\n\r\n'), /^HTTP\/1\.1 200/);
  client.socket.end();
  await stopped;
});

test('connections that are open at the drain deadline are reset', async () => {
  const proxy = await world.proxy('p1', { drain: { spreadMs: 10, deadlineMs: 300 } });
  await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(proxy, 'a1'));
  const { client } = await connectThrough(proxy, 'web.berlin:80');
  const failed = once(client.socket, 'error', { signal: AbortSignal.timeout(PROMPT_MS) });
  await proxy.stop();
  assert.equal((await failed)[0].code, 'ECONNRESET');
  assert.equal(proxy.log.find(({ event }) => event === 'drain.finished')?.['cutConnections'], 1);
});

/** A drain that waits for this deadline outlasts its test. */
const PATIENT = { drain: { spreadMs: 50, deadlineMs: 3_600_000 } };

test('a root proxy without tunnels or connections does not wait for the drain deadline', async () => {
  const proxy = await world.proxy('p1', PATIENT);
  await eventually('registered', () => proxy.status().registry.state === 'connected');
  await proxy.stop();
  assert.ok(proxy.log.some(({ event }) => event === 'drain.finished'));
});

test('a drain does not wait for agents when all root proxies are stopping', async () => {
  const proxies = [await world.proxy('p1', PATIENT), await world.proxy('p2', PATIENT)];
  await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => proxies.every((proxy) => claimedBy(proxy, 'a1')));
  await Promise.all(proxies.map((proxy) => proxy.stop()));
  for (const { log } of proxies) assert.ok(log.some(({ event }) => event === 'drain.finished'));
});

test('tunnels relayed by a draining root proxy are rerouted, and their connections finish first', async () => {
  world.balancer.policy = alwaysFirstBackend;
  const [p1, p2] = [await world.proxy('p1', { drain: { spreadMs: 10, deadlineMs: 20_000 } }), await world.proxy('p2')];
  const agent = await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
  assert.equal(p1.status().relays, 1);
  const { client } = await connectThrough(p2, 'web.berlin:80');
  world.balancer.policy = roundRobin;
  world.balancer.backends = [p2.ports.public];
  const stopped = p1.stop();
  await eventually(
    'p2 is held directly while the relayed tunnel still carries',
    () =>
      agent
        .status()
        .entries.some(({ proxy, state, via }) => proxy === 'p2' && state === 'claimed' && via === undefined),
    { intervalMs: 10 },
  );
  client.say('still served');
  await client.waitToReceive('still served');
  client.socket.end();
  assert.ok((await client.closes()).endsWith('still served'));
  await stopped;
});
