/** What a root proxy does so that a dial takes few round trips and a short path. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { outcomeFromWire } from '@xylem/connection';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AccessService } from '@xylem/wire/access';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { WEB, buildOpenMessage, dialForOutcome, laneTo, openUserChannel, signed } from '../testing/user-channel.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';
import type { TlsMaterial } from '@xylem/pki';

const LIMIT = { timeout: WAIT_MS };
let world: World;
let proxy: WorldProxy;
let agent: ScriptedAgent;
let alice: TlsMaterial;

before(async () => {
  world = await World.create(undefined, 'rules: [{ name: web, allow: [alice], leaves: [berlin], nodes: [web] }]');
  proxy = await world.proxy('p1');
  agent = await ScriptedAgent.attach(world, proxy, 'berlin', 'a1');
  alice = (await world.credentials.source({ kind: 'user', user: 'alice' })).current();
});
after(async () => {
  agent.channel.close();
  await world.close();
});

test("the agent gets the root proxy's ticket with the request, and never one that the user chose", async (t) => {
  const lane = await laneTo(t, proxy.ports.public, alice);
  const seal = { reusable: false, ticket: 'a'.repeat(32) };
  lane.send(buildOpenMessage(signed(alice, 'p1'), { seal }));
  assert.equal((await agent.waitToReceive('laneWanted')).value.sealed, true);
  const dial = await agent.asked();
  agent.refuses(dial, 'refused', '');
  assert.match(dial.open.seal?.ticket ?? '', /^(?!a{32})[0-9a-f]{32}$/);
});

test('a dial that an agent connects without the requested sealed lane is denied, with the remedy', async (t) => {
  const lane = await laneTo(t, proxy.ports.public, alice);
  lane.send(buildOpenMessage(signed(alice, 'p1'), { seal: { reusable: false } }));
  const unsealed = agent.connects(await agent.asked());
  const { code, detail } = (await lane.next(WAIT_MS)).value;
  assert.equal(outcomeFromWire(code), 'denied');
  assert.match(detail, /agent of site berlin offers no end-to-end encryption; ask an administrator to upgrade it/);
  await unsealed.closed;
});

test("an SSH client's identification string reaches the agent before the outcome", async (t) => {
  const lane = await laneTo(t, proxy.ports.public, alice);
  const value = { token: 'ssh', payload: Buffer.from('SSH-2.0-test\r\n') };
  lane.send(buildOpenMessage({ ...signed(alice, 'p1'), wantsHostKey: true }));
  lane.send({ $case: 'earlyData', value });
  const dial = await agent.asked();
  assert.partialDeepStrictEqual(await new Promise((resolve) => dial.lane.watchEarlyData(resolve)), value);
  agent.refuses(dial, 'refused', '');
});

test('the early data of a refused dial does not follow the next dial on its lane', async (t) => {
  const lane = await laneTo(t, proxy.ports.public, alice);
  const send = (target: typeof WEB): void => {
    lane.send(buildOpenMessage({ ...signed(alice, 'p1', target), wantsHostKey: true }, { target }));
    lane.send({ $case: 'earlyData', value: { token: 'ssh', payload: Buffer.from(target.node) } });
  };
  send({ ...WEB, node: 'vault' });
  assert.equal(outcomeFromWire((await lane.next(LIMIT.timeout)).value.code), 'denied');
  send(WEB);
  const dial = await agent.asked();
  assert.equal(String((await new Promise((resolve) => dial.lane.watchEarlyData(resolve))).payload), 'web');
  agent.refuses(dial, 'refused', '');
});

test('oversized, repeated or unannounced early data closes the lane', async (t) => {
  const target = { ...WEB, node: 'vault' };
  for (const [hasDial, ...sizes] of [
    [true, 16_385],
    [true, 1, 1],
    [false, 1],
  ]) {
    const lane = await laneTo(t, proxy.ports.public, alice);
    if (hasDial) {
      lane.send(buildOpenMessage(signed(alice, 'p1', target), { target }));
      await lane.next(LIMIT.timeout);
    }
    for (const size of sizes) lane.send({ $case: 'earlyData', value: { token: 'ssh', payload: Buffer.alloc(size) } });
    assert.equal((await lane.next(LIMIT.timeout))?.value.detail, 'unexpected or oversized early data');
  }
});

test('only a user who may dial a node learns where its tunnel is', async (t) => {
  const channel = await openUserChannel(t, proxy, alice);
  for (const target of [WEB, { ...WEB, port: 0 }])
    assert.equal((await channel.unary(AccessService.findPath, { target }, LIMIT.timeout)).hasTunnel, true);
  for (const target of [{ ...WEB, node: 'vault' }, { ...WEB, leaf: '../x' }, { ...WEB, port: 999_999 }, undefined]) {
    const { hasTunnel, holders } = await channel.unary(AccessService.findPath, { target }, LIMIT.timeout);
    assert.deepEqual([hasTunnel, holders], [false, []]);
  }
});

test('a peer learns that it may repeat a dial that the agent turned down, but not one that was lost', async (t) => {
  const peer = (await world.credentials.source({ kind: 'proxy', proxy: 'p2' })).current();
  const lane = await laneTo(t, proxy.ports.peer, peer);
  for (const isAnswered of [true, false]) {
    const outcome = dialForOutcome(lane, buildOpenMessage(signed(alice, 'p2'), { hops: 1, user: 'alice' }));
    const dial = await agent.asked();
    if (isAnswered) agent.refuses(dial, 'tunnel-lost', '');
    else dial.lane.close();
    assert.equal((await outcome).earlyDataUnused, isAnswered);
  }
});
