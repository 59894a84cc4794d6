import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HandshakeScheduler } from './handshake-scheduler.ts';

/** Simulates a process whose timers fire `lateMs` late. */
function simulate({ utilization = 1, lateMs = 0, handshakesPerSecond } = {}) {
  const clock = { time: 0, timer: undefined, now: () => clock.time };
  clock.at = (at, ring) => {
    clock.timer = { at: at + lateMs, ring };
    return () => undefined;
  };
  const scheduler = new HandshakeScheduler(clock, { handshakesPerSecond, readUtilization: () => utilization });
  const offer = (count, claimed = 'agent', network = null) => {
    const times = { started: [], refused: [], withdrawals: [] };
    const decide = (isAdmitted) => (isAdmitted ? times.started : times.refused).push(clock.time);
    for (let index = 0; index < count; index += 1)
      times.withdrawals.push(scheduler.request(claimed, network ?? `${index}`, decide));
    return times;
  };
  const pass = (ms) => {
    const until = clock.time + ms;
    for (let { timer } = clock; timer?.at <= until; { timer } = clock) {
      [clock.time, clock.timer] = [timer.at, undefined];
      timer.ring();
    }
    clock.time = until;
  };
  return { offer, pass, clock };
}

test('the rate follows the CPU time that the process has', () => {
  for (const [process, expected] of [
    [{}, 49],
    [{ utilization: 0.87 }, 369],
    [{ utilization: 0.5 }, 710],
    [{ utilization: 0.5, handshakesPerSecond: 50 }, 49],
    [{ lateMs: 97 }, 13],
    [{ lateMs: 97, utilization: 0 }, 13],
  ]) {
    const { offer, pass } = simulate(process);
    const { started } = offer(1_000);
    pass(1_000);
    assert.equal(started.length, expected, JSON.stringify(process));
  }
});

test('each class keeps its rate beside a flood of the others, and spare time goes to users first', () => {
  for (const [utilization, classes, expected] of [
    [1, 'agent fallback http user lane', [49, 24, 99, 49, 199]],
    [1, 'fallback', [99]],
    [0.5, 'agent user', [49, 710]],
  ]) {
    const { offer, pass } = simulate({ utilization });
    const offers = classes.split(' ').map((claimed) => offer(1_000, claimed));
    pass(1_000);
    assert.deepEqual(
      offers.map(({ started }) => started.length),
      expected,
    );
  }
});

test('agents slow down, but do not stop, while a slow process has a backlog of connections', () => {
  for (const [lateMs, arrivals, claimed, expected] of [
    [97, 8, 'agent', 12],
    [97, 7, 'agent', 130],
    [97, 8, 'user', 130],
    [7, 8, 'agent', 130],
  ]) {
    const { offer, pass } = simulate({ lateMs });
    const offers = Array.from({ length: 300 }, () => {
      const { started } = offer(arrivals, claimed);
      pass(3 + lateMs);
      return started;
    });
    assert.equal(offers.flat().length, expected, `${lateMs} ${arrivals} ${claimed}`);
  }
});

test('everyone is answered before an agent gives up, and most who cannot be reached are refused early', () => {
  const { offer, pass, clock } = simulate({ lateMs: 47 });
  const { started, refused } = offer(1_300);
  assert.deepEqual([started.length, refused.length], [4, 96]);
  pass(2_000);
  assert.ok(refused.length > 900, `${refused.length}`);
  pass(3_000);
  assert.deepEqual([started.length, started.length + refused.length], [49, 1_300]);
  pass(2_000);
  assert.equal(clock.timer, undefined);
});

test('A33: a ClientHello flood from one address does not delay other addresses', () => {
  const { offer, pass } = simulate({ handshakesPerSecond: 10 });
  const [flood, other] = [offer(200, 'agent', 'flood'), offer(1)];
  pass(260);
  assert.deepEqual([flood.started.length, flood.refused.length, other.started.length], [3, 157, 1]);
});

test('a withdrawn handshake is neither started nor refused', () => {
  const { offer, pass } = simulate();
  const { started, refused, withdrawals } = offer(100);
  for (const withdraw of withdrawals) withdraw();
  pass(6_000);
  assert.deepEqual([started.length, refused.length], [4, 0]);
});

test('never exceeds the per-second limit for any arrival pattern', () => {
  for (const handshakesPerSecond of [1, 2, 7, 50, 500]) {
    const { offer, pass } = simulate({ handshakesPerSecond, utilization: 0 });
    const offers = [];
    for (let step = 1; step < 100; step += 1) {
      offers.push(offer(Math.ceil((handshakesPerSecond * (step % 7)) / 5)));
      pass((step * 7_919) % 2_000);
    }
    const times = offers.flatMap(({ started }) => started).sort((a, b) => a - b);
    assert.ok(times.length > 30 * handshakesPerSecond);
    assert.ok(
      times.slice(handshakesPerSecond).every((time, index) => time - times[index] >= 1_000),
      `${handshakesPerSecond}`,
    );
  }
});
