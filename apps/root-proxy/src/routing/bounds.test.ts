import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryBudgetBytes, chargeMemory } from '@xylem/connection';
import type { TestContext } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { claimedBy, connectThrough, World } from '../testing/world.ts';
import type { ProxyChanges, WorldProxy } from '../testing/world.ts';

/** Tests the limits in docs/reference/limits.md that need a complete root proxy, using small values. */

async function served(t: TestContext, changes: ProxyChanges): Promise<{ world: World; proxy: WorldProxy }> {
  const world = await World.create();
  t.after(() => world.close());
  await world.echoNode('echo');
  const proxy = await world.proxy('p1', changes);
  await world.agent('berlin', 'a1');
  await eventually('claimed', () => claimedBy(proxy, 'a1'));
  return { world, proxy };
}

test('a root proxy at its connection limit rejects dials with a reason, and accepts them again after a connection closes', async (t) => {
  const { proxy } = await served(t, { overrides: { maxOpen: 3 } });
  const dial = () => connectThrough(proxy, 'echo.berlin:80');
  const open = await Promise.all([dial(), dial(), dial()]);
  for (const { head } of open) assert.match(head, /^HTTP\/1\.1 200 /);
  const { head } = await dial();
  assert.match(head, /^HTTP\/1\.1 503 .*Xylem-Outcome: overloaded\r\n/s);
  const [first] = open;
  first?.client.say('still served');
  await first?.client.waitToReceive('still served');
  first?.client.socket.destroy();
  await eventually('there is room', () => proxy.log.some(({ event }) => event === 'connection.closed'));
  assert.match((await dial()).head, /^HTTP\/1\.1 200 /);
});

test('a burst of dials is queued rather than rejected', async (t) => {
  const { proxy } = await served(t, { overrides: { dialTimeoutMs: 50_000 } });
  const dials = Array.from({ length: 200 }, () => connectThrough(proxy, 'echo.berlin:80'));
  for (const { head, client } of await Promise.all(dials)) {
    assert.match(head, /^HTTP\/1\.1 200 /);
    client.socket.destroy();
  }
});

test('a root proxy at its tunnel limit rejects new agents with a retry delay and keeps existing tunnels', async (t) => {
  const { world, proxy } = await served(t, { overrides: { maxTunnels: 1 } });
  await world.agent('tokyo', 'b1');
  const refused = await eventually('refused', () => proxy.log.find(({ event }) => event === 'tunnel.refused'));
  assert.match(String(refused['detail']), /root proxy p1 has reached its limit of 1 tunnels/);
  assert.equal(claimedBy(proxy, 'a1'), true);
  const { head } = await connectThrough(proxy, 'echo.berlin:80');
  assert.match(head, /^HTTP\/1\.1 200 /);
});

test('a root proxy without memory refuses dials beyond a reserve for each user, and still accepts agents', async (t) => {
  const { world, proxy } = await served(t, {});
  chargeMemory(memoryBudgetBytes());
  t.after(() => chargeMemory(-memoryBudgetBytes()));
  const dial = async (user: string) => {
    const { client, head } = await connectThrough(proxy, 'echo.berlin:80', proxy.token(user));
    t.after(() => client.socket.destroy());
    return head.split(' ')[1];
  };
  for (let count = 0; count < 32; count += 1) assert.equal(await dial('alice'), '200');
  assert.deepEqual([await dial('alice'), await dial('bob')], ['503', '200']);
  await world.agent('tokyo', 'b1');
  await eventually('claimed', () => claimedBy(proxy, 'b1'));
});

test('a leaf cluster at its connection limit is rejected while another is still served', async (t) => {
  const share = { dialsPerSecond: 1_000, dialBurst: 1_000, connections: 1_000 };
  const { world, proxy } = await served(t, { limits: { perUser: share, perLeaf: { ...share, connections: 2 } } });
  await world.agent('tokyo', 'b1');
  await eventually('claimed', () => claimedBy(proxy, 'b1'));
  const dial = async (leaf: string) => (await connectThrough(proxy, `echo.${leaf}:80`)).head;
  const heads = [await dial('berlin'), await dial('berlin'), await dial('berlin'), await dial('tokyo')];
  assert.deepEqual(
    heads.map((head) => Number(/^HTTP\/1\.1 (\d+)/.exec(head)?.[1])),
    [200, 200, 503, 200],
  );
});
