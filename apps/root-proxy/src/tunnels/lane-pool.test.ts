import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AgentLanePool } from './lane-pool.ts';

test('a user who waits for a lane does not queue behind all visitors', async () => {
  const pool = new AgentLanePool({});
  const tunnel = { hello: { leaf: 'berlin', agent: 'a1' }, send() {} };
  pool.tunnelOpened(tunnel);
  const principals = ['visitors', 'visitors', 'visitors', 'alice'];
  const lanes = principals.map((principal) => pool.take(tunnel, 60_000, undefined, { principal }));
  for (const order of principals.keys())
    pool.opened('berlin', 'a1', { order, isOpen: true, closed: Promise.resolve() });
  assert.deepEqual(
    (await Promise.all(lanes)).map(({ order }) => order),
    [0, 2, 3, 1],
  );
});

test('spare lanes are requested once, and kept for two minutes while the tunnel allows it', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  for (const [allowsIdle, seconds, expected] of [
    [true, 110, 8],
    [true, 130, 0],
    [false, 30, 4],
  ]) {
    const [pool, lanes] = [new AgentLanePool({}), []];
    const send = () =>
      lanes.push({
        isOpen: true,
        closed: Promise.resolve(),
        idle() {},
        close() {
          this.isOpen = false;
        },
      });
    const tunnel = { hello: { leaf: 'berlin', agent: 'a1' }, send, allowsIdle };
    pool.tunnelOpened(tunnel);
    const taken = [9, 0].map((spareLanes) => pool.take(tunnel, 60_000, undefined, { spareLanes }));
    assert.equal(lanes.length, 10);
    for (const lane of lanes) pool.opened('berlin', 'a1', lane);
    for (const lane of await Promise.all(taken)) lane.close();
    for (let second = 0; second < seconds; second += 1) t.mock.timers.tick(1_000);
    assert.equal(lanes.filter(({ isOpen }) => isOpen).length, expected);
  }
});

for (const [name, arrivals, afterMs, expected] of [
  ['spare lanes are requested again if the previous ones came promptly', 4, 1_000, 7],
  ['no spare lanes are requested if the previous ones came late', 4, 2_000, 0],
  ['a dial requests only its own lane while others are overdue', 0, 2_000, 1],
]) {
  test(name, (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
    t.mock.method(performance, 'now', Date.now);
    const pool = new AgentLanePool({});
    const tunnel = { hello: { leaf: 'berlin', agent: 'a1' }, send: t.mock.fn() };
    pool.tunnelOpened(tunnel);
    void pool.take(tunnel, 60_000, undefined, { spareLanes: 3 });
    t.mock.timers.tick(afterMs);
    for (let index = 0; index < arrivals; index += 1)
      pool.opened('berlin', 'a1', { isOpen: true, closed: Promise.resolve(), idle() {} });
    void pool.take(tunnel, 60_000, undefined, { spareLanes: 9 });
    assert.equal(tunnel.send.mock.callCount() - 4, expected);
  });
}

for (const [name, earlierVia, afterMs, via, isKept] of [
  ['a lane through another region is closed if the agent can do better', undefined, 1_000, 'far', false],
  ['a lane through this region is as good as a direct one', 'near', 1_000, 'far', false],
  ['a lane that is relayed within the region is kept', undefined, 1_000, 'near', true],
  ['an agent in another region keeps its lanes', 'far', 1_000, 'far', true],
  ['an agent keeps its lanes once the short path is gone', undefined, 600_000, 'far', true],
]) {
  test(name, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
    t.mock.method(performance, 'now', Date.now);
    const get = (proxy) => ({ regionDistanceMs: proxy === 'far' ? 150 : undefined });
    const pool = new AgentLanePool({ get, nextRegionMs: 150 });
    const tunnel = { hello: { leaf: 'berlin', agent: 'a1' }, send: t.mock.fn() };
    pool.tunnelOpened(tunnel);
    const takeNew = async (relay) => {
      const taken = pool.take(tunnel, 60_000);
      pool.opened('berlin', 'a1', { isOpen: true, closed: Promise.resolve(), idle() {}, close: t.mock.fn() }, relay);
      return taken;
    };
    await takeNew(earlierVia);
    t.mock.timers.tick(afterMs);
    const lane = await takeNew(via);
    pool.giveBack(tunnel, lane);
    assert.equal(lane.close.mock.callCount(), isKept ? 0 : 1);
    assert.equal(tunnel.send.mock.calls[0].arguments[0].value.nextRegionMs, 150);
  });
}
