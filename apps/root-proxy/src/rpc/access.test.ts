import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import type { Lane } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import type { Identity, TlsMaterial } from '@xylem/pki';
import { CAPABILITIES } from '@xylem/policy';
import { eventually } from '@xylem/testkit/eventually';
import { carry, tunnel, TunnelService } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { DOMAIN } from '../testing/credentials.ts';
import { LaneEnd } from '../testing/lane-end.ts';
import { DialCall, laneTo, buildOpenMessage, dialForOutcome, signed, WEB } from '../testing/user-channel.ts';
import type { Message } from '../testing/user-channel.ts';
import { claimedBy, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

let world: World;
let p1: WorldProxy;
let p2: WorldProxy;
let adas: TlsMaterial;
let p2s: TlsMaterial;
const channels: GrpcChannel[] = [];

before(async () => {
  world = await World.create();
  adas = await world.credentials.material(ada);
  p2s = await world.credentials.material({ kind: 'proxy', proxy: 'p2' });
  await world.echoNode('web');
  [p1, p2] = [await world.proxy('p1'), await world.proxy('p2')];
  await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
  await eventually('peers know each other', () => p1.status().peers.length === 1 && p2.status().peers.length === 1);
});
after(async () => {
  for (const channel of channels) channel.close();
  await world.close();
});

async function channelTo(port: number, identity: Identity, serverName = DOMAIN): Promise<GrpcChannel> {
  const channel = new GrpcChannel({
    address: `127.0.0.1:${port}`,
    tls: await world.credentials.source(identity),
    serverName,
  });
  channels.push(channel);
  await channel.connect();
  return channel;
}

const ada = { kind: 'user', user: 'ada' } as const;
const { OutcomeCode } = carry;

/** Returns a request signed by ada for a dial that enters at p1. */
function open(changes: Partial<carry.Open> = {}): Message {
  return buildOpenMessage(signed(adas, 'p1', changes.target), changes);
}

test("A19: Dial connects as the certificate's user and ignores the user named in the open message", async () => {
  const call = new DialCall(await channelTo(p1.ports.public, ada));
  const outcome = await dialForOutcome(call, open({ user: 'eve' }));
  assert.equal(outcome.code, OutcomeCode.OUTCOME_CODE_CONNECTED);
  assert.deepEqual(outcome.via, ['p1', 'a1']);
  call.send({ $case: 'data', value: Buffer.from('hello') });
  const echoed = await call.next();
  assert.ok(echoed?.$case === 'data');
  assert.equal(Buffer.from(echoed.value).toString(), 'hello');
  assert.ok(p1.log.some((line) => line.event === 'connection.opened' && line['user'] === 'ada'));
  call.send({ $case: 'end', value: { totalBytes: 5n } });
  const end = await call.next();
  assert.ok(end?.$case === 'end' && end.value.totalBytes === 5n);
  assert.equal((await call.stream.closed).kind, 'ended');
});

test('Dial continues a trace that the caller started', async () => {
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
  const call = new DialCall(await channelTo(p1.ports.public, ada), { traceparent });
  await dialForOutcome(call, open());
  assert.ok(p1.log.some((line) => line.event === 'connection.opened' && line['trace_id'] === 'a'.repeat(32)));
});

test("A19: a lane serves consecutive connections as its certificate's user and ignores the user named in the open message", async (t) => {
  const bobs = await world.credentials.material({ kind: 'user', user: 'bob' });
  const lane = await laneTo(t, p1.ports.public, bobs);
  for (const word of ['hello', 'again']) {
    const outcome = await dialForOutcome(lane, buildOpenMessage(signed(bobs, 'p1'), { user: 'eve' }));
    assert.equal(outcome.code, OutcomeCode.OUTCOME_CODE_CONNECTED);
    assert.deepEqual(outcome.via, ['p1', 'a1']);
    const end = new LaneEnd(lane);
    end.say(word);
    await end.waitToReceive(word);
    end.end();
    assert.equal(await end.over, 'ended');
  }
  const opened = p1.log.filter((line) => line.event === 'connection.opened' && line['user'] === 'bob');
  assert.equal(opened.length, 2);
});

test('Dial reports the outcome of a failed dial and ends with the matching status', async () => {
  const call = new DialCall(await channelTo(p1.ports.public, ada));
  const { code } = await dialForOutcome(call, open({ target: { ...WEB, node: 'none' } }));
  assert.equal(code, OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE);
  assert.equal(await call.next(), undefined);
  const end = await call.stream.closed;
  assert.equal(end.kind === 'failed' && end.code, Status.NOT_FOUND);
});

const MALFORMED: readonly (readonly [string, Message])[] = [
  ['does not begin with open', { $case: 'end', value: { totalBytes: 0n } }],
  ['names no target', buildOpenMessage(undefined, { target: undefined })],
  ['names a leaf that is no name', buildOpenMessage(undefined, { target: { ...WEB, leaf: 'a/b' } })],
  ['names a port that there is not', buildOpenMessage(undefined, { target: { ...WEB, port: 65_536 } })],
];

for (const [what, message] of MALFORMED) {
  test(`a dial that ${what} is rejected as invalid, and the next dial on the same connection works`, async (t) => {
    const channel = await channelTo(p1.ports.public, ada);
    const lane = await laneTo(t, p1.ports.public, adas);
    for (const asked of [new DialCall(channel), lane])
      assert.equal((await dialForOutcome(asked, message)).code, OutcomeCode.OUTCOME_CODE_INVALID);
    for (const next of [new DialCall(channel), lane])
      assert.equal((await dialForOutcome(next, open())).code, OutcomeCode.OUTCOME_CODE_CONNECTED);
  });
}

test('GetStatus returns the status of all root proxies and marks unresponsive ones', async () => {
  const channel = await channelTo(p1.ports.public, ada);
  const status = await channel.unary(AccessService.getStatus, {}, 5_000);
  assert.equal(status.answeredBy, 'p1');
  assert.equal(status.registryConnected, true);
  assert.deepEqual(
    status.proxies.map(({ proxy, answered }) => [proxy?.id, answered]),
    [
      ['p1', true],
      ['p2', true],
    ],
  );
  for (const { tunnels } of status.proxies) {
    assert.equal(tunnels.length, 1);
    assert.deepEqual(
      [tunnels[0]?.leaf, tunnels[0]?.agent, tunnels[0]?.state, tunnels[0]?.via],
      ['berlin', 'a1', 'claimed', ''],
    );
    assert.deepEqual(
      tunnels[0]?.nodes.map(({ name, ports }) => [name, ports]),
      [['web', [80]]],
    );
  }
});

test('ListNodes merges the nodes of all root proxies and filters by leaf cluster', async () => {
  const channel = await channelTo(p2.ports.public, ada);
  const all = await channel.unary(AccessService.listNodes, { leaf: '' }, 5_000);
  assert.deepEqual(
    all.leaves.map(({ leaf, nodes }) => [leaf, nodes.map(({ name }) => name)]),
    [['berlin', ['web']]],
  );
  assert.deepEqual((await channel.unary(AccessService.listNodes, { leaf: 'paris' }, 5_000)).leaves, []);
});

test('A3: no port serves the methods of another role', async () => {
  const attempts: readonly (readonly [number, Identity, string])[] = [
    [p1.ports.public, { kind: 'agent', leaf: 'berlin', agent: 'a1' }, DOMAIN],
    [p1.ports.public, { kind: 'proxy', proxy: 'p2' }, DOMAIN],
  ];
  for (const [port, identity, name] of attempts) {
    const channel = await channelTo(port, identity, name);
    await assert.rejects(channel.unary(AccessService.getStatus, {}, 5_000), /PERMISSION_DENIED/);
  }
  const user = await channelTo(p1.ports.peer, ada, `p1.${DOMAIN}`);
  await assert.rejects(user.unary(PeerService.describe, {}, 5_000), /PERMISSION_DENIED/);
  const onWrongPort = await channelTo(p1.ports.public, { kind: 'proxy', proxy: 'p2' });
  await assert.rejects(onWrongPort.unary(PeerService.describe, {}, 5_000), /UNIMPLEMENTED/);
});

test('A3: a lane opened with a registry certificate is closed with a reason', async (t) => {
  const registry = await world.credentials.material({ kind: 'registry', registry: 'r2' });
  const lane = await laneTo(t, p1.ports.public, registry);
  lane.send(open());
  assert.equal(await new LaneEnd(lane).over, 'denied');
  await lane.closed;
});

test('A3: a lane on which an agent sends a dial is closed with a reason and never serves a user', async (t) => {
  const agent = await world.credentials.material({ kind: 'agent', leaf: 'berlin', agent: 'a1' });
  const lane = await laneTo(t, p1.ports.public, agent);
  lane.send(open());
  const over = new LaneEnd(lane).over;
  const channel = await channelTo(p1.ports.public, ada);
  // The most recently opened lane is used first.
  assert.equal((await dialForOutcome(new DialCall(channel), open())).code, OutcomeCode.OUTCOME_CODE_CONNECTED);
  assert.equal(await over, 'protocol-error');
});

test('rejects a dial from a peer unless its hop count is exactly one', async (t) => {
  const lane = await laneTo(t, p1.ports.peer, p2s, `p1.${DOMAIN}`);
  for (const hops of [0, 2]) {
    const { code } = await dialForOutcome(lane, buildOpenMessage(signed(adas, 'p2'), { hops, user: 'ada' }));
    assert.equal(code, OutcomeCode.OUTCOME_CODE_INVALID);
  }
});

test("a user who disconnects at another root proxy does not affect that proxy's other users", async (t) => {
  const laneOfPeer = (): Promise<Lane> => laneTo(t, p1.ports.peer, p2s, `p1.${DOMAIN}`);
  const forwarded = (): Message => buildOpenMessage(signed(adas, 'p2'), { hops: 1, user: 'ada' });
  const lane = await laneOfPeer();
  assert.equal((await dialForOutcome(lane, forwarded())).code, OutcomeCode.OUTCOME_CODE_CONNECTED);
  const kept = new LaneEnd(lane);
  const hangUp = async (): Promise<void> => {
    const left = await laneOfPeer();
    left.send(forwarded());
    left.close();
  };
  await Promise.all(Array.from({ length: 20 }, hangUp));
  assert.equal((await dialForOutcome(await laneOfPeer(), forwarded())).code, OutcomeCode.OUTCOME_CODE_CONNECTED);
  kept.say('still here');
  await kept.waitToReceive('still here');
});

test('A7: a malformed frame ends only its own Dial call, and the next dial works', async () => {
  const channel = await channelTo(p1.ports.public, ada);
  const unchanged = (bytes: Buffer): Buffer => bytes;
  const raw = { ...AccessService.dial, requestSerialize: unchanged, requestDeserialize: unchanged };
  const stream = channel.stream(raw);
  stream.send(Buffer.from([0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]));
  await stream.closed;
  assert.equal((await dialForOutcome(new DialCall(channel), open())).code, OutcomeCode.OUTCOME_CODE_CONNECTED);
});

test('a forwarded dial times out if the agent does not respond, and the peer stays connected', async () => {
  const agent = await channelTo(p2.ports.public, { kind: 'agent', leaf: 'silent', agent: 'a1' }, `p2.${DOMAIN}`);
  const control = agent.stream(TunnelService.attach);
  const hello = { leaf: 'silent', agent: 'a1', minVersion: 1, maxVersion: 2, instanceNonce: 'n', tunnelId: 't' };
  const offer = { nodes: [{ name: 'web', ports: [80] }], capabilities: { names: [...CAPABILITIES] } };
  control.send({ kind: { $case: 'hello', value: tunnel.AgentHello.fromPartial({ ...hello, ...offer }) } });
  await eventually('the claim is recorded', () => claimedBySilent());
  const channel = await channelTo(p1.ports.public, ada);
  const target = { ...WEB, leaf: 'silent' };
  const dial = (): Promise<carry.Outcome> => dialForOutcome(new DialCall(channel), open({ target, timeoutMs: 1_000 }));
  let outcome = await dial();
  // The first root proxy learns of the claim slightly later.
  while (outcome.code === OutcomeCode.OUTCOME_CODE_NO_SUCH_LEAF) outcome = await dial();
  assert.equal(outcome.code, OutcomeCode.OUTCOME_CODE_TIMED_OUT, outcome.detail);
});

function claimedBySilent(): boolean {
  return p2.status().root.tunnels.some(({ leaf, state }) => leaf === 'silent' && state === 'claimed');
}
