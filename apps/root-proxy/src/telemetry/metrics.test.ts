/**
 * Tests metric values in a running deployment. Series names are written literally, because dashboards depend on them.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterEach, beforeEach, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { alwaysFirstBackend } from '../testing/balancer.ts';
import { RawClient } from '../testing/raw-client.ts';
import { expectMetrics, scrape } from '../testing/scrape.ts';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { claimedBy, connectThrough, WITHOUT_TUNNELS, World } from '../testing/world.ts';

let world: World;

beforeEach(async () => {
  world = await World.create(alwaysFirstBackend);
  await world.echoNode('web');
});
afterEach(() => world.close());

function registryPort(): number {
  assert.ok(world.registry !== undefined);
  return world.registry.opsPort;
}

test('the metrics of every service reflect an agent with one direct and one relayed tunnel', async () => {
  const overrides = { liveness: { intervalMs: 100, deadAfterMs: 20_000 } };
  const [p1, p2] = [await world.proxy('p1', { overrides }), await world.proxy('p2', { overrides })];
  await eventually('the root proxies know each other', () => p1.status().peers.includes('p2'));
  const agent = await world.agent('berlin', 'a1');
  await expectMetrics(agent.opsPort, {
    xylem_discovery_claimed: 2,
    xylem_discovery_wanted: 0,
    xylem_discovery_wasted_dials_total: 0,
    'xylem_discovery_dials_total{result="attached"}': 2,
    'xylem_discovery_balancer_hits_total{proxy="p1"}': 2,
    xylem_discovery_full_mesh_seconds: 'positive',
    'xylem_pool_entries{state="claimed"}': 2,
    'xylem_pool_entries{state="backoff"}': 0,
    'xylem_tunnels{state="claimed"}': 2,
    xylem_tunnels_relayed: 1,
    xylem_tunnels_opened_total: 2,
    'xylem_gossip_messages_total{kind="snapshot"}': 'positive',
    xylem_gossip_age_seconds: 'positive',
    xylem_identity_alarm: 0,
    xylem_identity_generation: 0,
    process_heap_used_bytes: 'positive',
  });
  for (const proxy of [p1, p2]) {
    await expectMetrics(proxy.ports.ops, {
      'xylem_tunnels{leaf="berlin",state="claimed"}': 1,
      'xylem_tunnels{state="standby"}': 0,
      'xylem_claims{leaf="berlin",state="claimed"}': 1,
      'xylem_claim_decisions_total{result="granted"}': 1,
      xylem_claim_record_seconds_count: 1,
      xylem_claims_unrecorded: 0,
      xylem_tunnels_relayed: 1,
      xylem_tunnels_opened_total: 1,
      'xylem_gossip_messages_total{kind="snapshot"}': 'positive',
      xylem_members: 2,
      xylem_view_revision: 'positive',
      xylem_identity_alarm: 0,
    });
  }
  await expectMetrics(p1.ports.ops, { 'xylem_relays_total{result="relayed"}': 'positive' });
  await expectMetrics(registryPort(), {
    xylem_members: 2,
    xylem_registry_sessions: 2,
    xylem_view_revision: 'positive',
    'xylem_store_operations_total{operation="leaseGrant",result="done"}': 2,
    'xylem_store_operation_seconds_count{operation="txn"}': 'positive',
  });
  await agent.stop();
  await expectMetrics(p2.ports.ops, {
    'xylem_tunnels_closed_total{reason="goodbye"}': 1,
    'xylem_tunnels{state="claimed"}': 0,
    xylem_tunnels_relayed: 0,
  });
  await p2.kill();
  await expectMetrics(registryPort(), {
    xylem_registry_sessions: 1,
    'xylem_registry_sessions_ended_total{reason="closed"}': 1,
  });
});

test('a forwarded dial counts once at the root proxies and once at the agent', async () => {
  const [p1, p2] = [await world.proxy('p1'), await world.proxy('p2', WITHOUT_TUNNELS)];
  const agent = await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));
  await eventually('p2 knows of it', () => p2.status().dials.knownLeaves > 0 && p2.status().peers.includes('p1'));
  const { client } = await connectThrough(p2, 'web.berlin:80');
  client.socket.end('hello');
  await client.closes();
  await (await connectThrough(p2, 'web.berlin:80', 'not-a-token')).client.closes();
  await expectMetrics(p2.ports.ops, {
    'xylem_dials_total{outcome="connected"}': 1,
    'xylem_dial_seconds_count{outcome="connected"}': 1,
    'xylem_peer_forwards_total{outcome="connected"}': 1,
    'xylem_front_door_answers_total{status="200"}': 1,
    'xylem_front_door_answers_total{status="malformed"}': 1,
    'xylem_claim_decisions_total{result="refused-overloaded"}': 'positive',
  });
  await expectMetrics(p1.ports.ops, { 'xylem_dials_total{outcome="connected"}': 0 });
  await expectMetrics(agent.opsPort, {
    'xylem_dials_total{outcome="connected"}': 1,
    'xylem_dial_seconds_count{outcome="connected"}': 1,
    'xylem_connections_ended_total{reason="clean"}': 1,
    'xylem_discovery_dials_total{result="refused"}': 'positive',
  });
});

test('a second agent of a leaf cluster is reported as a standby', async () => {
  const p1 = await world.proxy('p1');
  await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));
  const lines: string[] = [];
  const standby = await world.agent('berlin', 'a2', { logDestination: { write: (line) => void lines.push(line) } });
  await expectMetrics(standby.opsPort, { 'xylem_tunnels{state="standby"}': 1, xylem_discovery_claimed: 0 });
  await expectMetrics(p1.ports.ops, { 'xylem_claim_decisions_total{result="held"}': 1 });
  assert.equal(lines.filter((line) => line.includes('"event":"standby.kept"')).length, 1);
});

test('a dial is pending until its agent responds', async (t) => {
  const p1 = await world.proxy('p1');
  const agent = await ScriptedAgent.attach(world, p1, 'berlin', 'a1');
  t.after(() => agent.channel.close());
  await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));
  const connecting = connectThrough(p1, 'web.berlin:80');
  const dial = await agent.asked();
  await expectMetrics(p1.ports.ops, { xylem_dials_pending: 1 });
  agent.refuses(dial, 'refused', '');
  await (await connecting).client.closes();
  await expectMetrics(p1.ports.ops, { xylem_dials_pending: 0, 'xylem_dials_total{outcome="refused"}': 1 });
});

test('the two ends of a tunnel measure the round trips of their pings', async () => {
  const p1 = await world.proxy('p1', { overrides: { liveness: { intervalMs: 100, deadAfterMs: 20_000 } } });
  const agent = await world.agent('berlin', 'a1');
  await expectMetrics(p1.ports.ops, { xylem_ping_seconds_sum: 'positive' });
  await expectMetrics(agent.opsPort, { xylem_ping_seconds_sum: 'positive' });
});

test('failed handshakes are counted by port', async () => {
  const p1 = await world.proxy('p1');
  const client = await RawClient.connect(p1.ports.peer);
  client.say('this is not TLS\r\n');
  await client.closes();
  await expectMetrics(p1.ports.ops, {
    'xylem_handshakes_refused_total{plane="peer",cause="handshake"}': 1,
    'xylem_handshakes_refused_total{plane="tunnel",cause="handshake"}': 0,
  });
});

test('a connection that closes unused is not a failed handshake', async () => {
  const p1 = await world.proxy('p1');
  for (const sent of ['', '', '\x16\x03'])
    await once(connect(p1.ports.public, '127.0.0.1').end(sent).resume(), 'close');
  await expectMetrics(p1.ports.ops, { 'xylem_handshakes_refused_total{plane="tunnel",cause="gone"}': 1 });
});

test("a registry counts renewals, and a root proxy's view age grows without a registry", async () => {
  const p1 = await world.proxy('p1');
  await world.agent('berlin', 'a1');
  await world.join('berlin', 'a1');
  await expectMetrics(registryPort(), { 'xylem_enrolments_total{path="/v1/renew",code="ok"}': 1 });
  await world.registry?.kill();
  world.registry = undefined;
  await expectMetrics(p1.ports.ops, { xylem_registry_connected: 0 });
  const age = async (): Promise<number> => (await scrape(p1.ports.ops)).get('xylem_gossip_age_seconds') ?? Number.NaN;
  const before = await age();
  assert.ok((await age()) > before);
});
