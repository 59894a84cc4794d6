import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AgentLaneWatch } from './lane-watch.ts';

/**
 * Runs 45 s in steps of 250 ms, and returns what happened to each lane. A lane last received data at time 0, sends data
 * at `sendsAt`, and answers pings only if `answers` is set. The tunnel answers after `tunnelMs`.
 */
function run(specs, { tunnelMs = 0, keepaliveMs = 25_000, ...hello } = {}) {
  const watch = new AgentLaneWatch();
  let now = 0;
  const findAnswerAfter = (since) => (now >= since + tunnelMs ? since + tunnelMs : undefined);
  const tunnel = { hello: { reportsPausedLanes: true, ...hello }, keepaliveMs, findAnswerAfter };
  const lanes = specs.map((spec) => {
    const note = (event) => lane.events.push(`${event} ${now / 1_000}`);
    const end = (event) => () => (note(event), watch.delete(lane));
    const ping = () => (
      note('ping'),
      spec.answers && Object.assign(lane, { receivedAt: now, awaitedSince: undefined })
    );
    const lane = { use: 'active', isReading: true, receivedAt: 0, events: [], ...spec, ping };
    watch.add(Object.assign(lane, { close: end('close'), fail: end('fail') }));
    return lane;
  });
  for (; now <= 45_000; now += 250) {
    for (const lane of lanes) if (lane.sendsAt === now) lane.awaitedSince = now;
    watch.check(tunnel, now);
  }
  return lanes.map(({ events }) => events.join(', '));
}

for (const [name, lane, options, expected] of [
  ['a silent lane is kept alive', { answers: true }, {}, 'ping 20, ping 40'],
  ['an idle lane is kept alive', { use: 'idle', answers: true }, {}, 'ping 20, ping 40'],
  ["a metered agent's idle lane is closed instead", { use: 'idle' }, { metered: true }, 'close 20'],
  ["a metered agent's busy lane follows its NAT", { answers: true }, { metered: true, keepaliveMs: 55_000 }, 'ping 44'],
  ['a dead lane fails at its keepalive', {}, {}, 'ping 20, fail 21.5'],
  ['a dead lane fails soon after it is used', { sendsAt: 5_000 }, {}, 'ping 6.5, fail 8'],
  ['a slow answer gets only a ping', { sendsAt: 5_000, answers: true }, {}, 'ping 6.5, ping 26.5'],
  ['a running transfer may be delayed', { sendsAt: 1_750 }, {}, 'ping 20, fail 21.5'],
  ['likewise at a metered agent', { sendsAt: 1_000 }, { metered: true, keepaliveMs: 290_000 }, 'ping 21, fail 22.5'],
  ['a slow link gets more time', { sendsAt: 5_000 }, { tunnelMs: 2_000 }, 'ping 6.5, fail 14.5'],
  ['a silent tunnel decides by itself', {}, { tunnelMs: Infinity }, 'ping 20, ping 40'],
  ['a lane that is not read is only kept alive', { isReading: false }, {}, 'ping 20, ping 40'],
  ["an older agent's lane is only kept alive", {}, { reportsPausedLanes: undefined }, 'ping 20, ping 40'],
])
  test(name, () => assert.deepEqual(run([lane], options), [expected]));

test('one dead lane casts doubt on those that have been silent as long', () => {
  const lanes = [{ sendsAt: 5_000 }, { use: 'idle' }, {}, { answers: true }, { use: 'idle', receivedAt: 30_000 }];
  assert.deepEqual(run(lanes), ['ping 6.5, fail 8', 'close 8', 'ping 8, fail 9.5', 'ping 8, ping 28', '']);
});
