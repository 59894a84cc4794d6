import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { fixedRandom, seededRandom } from '../testing/random.ts';
import { Liveness, idleDeadAfterMs, type LivenessEffect } from './liveness.ts';

const CONFIG = { intervalMs: 5_000, deadAfterMs: 10_000 };

/** Liveness of a tunnel that is in use. */
function usedLiveness(random: ReturnType<typeof fixedRandom>): Liveness {
  const liveness = new Liveness(CONFIG, random, 0);
  liveness.handle({ type: 'useChanged', isUsed: true }, 0);
  return liveness;
}

function effects(liveness: Liveness): LivenessEffect[] {
  const all: LivenessEffect[] = [];
  for (let effect = liveness.pollEffect(); effect !== undefined; effect = liveness.pollEffect()) all.push(effect);
  return all;
}

/** Fires the next timeout `lagMs` late, and returns its time and effects. */
function fire(liveness: Liveness, lagMs = 0): { at: number; effects: LivenessEffect[] } {
  const at = (liveness.nextTimeout() ?? Number.NaN) + lagMs;
  liveness.handle({ type: 'timeout' }, at);
  return { at, effects: effects(liveness) };
}

function pingOf(list: readonly LivenessEffect[]): bigint {
  const ping = list.find((effect) => effect.type === 'sendPing');
  assert.ok(ping !== undefined, 'a PING was sent');
  return ping.nonce;
}

test('pings at its interval while every PING is answered', () => {
  const liveness = usedLiveness(fixedRandom(0.5));
  let expected = 5_000;
  for (let round = 0; round < 10; round += 1) {
    const { at, effects: done } = fire(liveness);
    assert.equal(at, expected);
    liveness.handle({ type: 'pongReceived', nonce: pingOf(done) }, at + 20);
    expected = at + 20 + CONFIG.intervalMs;
  }
});

test('declares a silent peer dead once, within deadAfterMs of its last sign of life', () => {
  const liveness = usedLiveness(fixedRandom(0));
  liveness.handle({ type: 'pongReceived', nonce: pingOf(fire(liveness).effects) }, 10);
  fire(liveness);
  const { at, effects: done } = fire(liveness);
  assert.deepEqual(done, [{ type: 'declareDead', silentMs: at - 10 }]);
  assert.equal(at, 10 + CONFIG.deadAfterMs);
  assert.equal(liveness.nextTimeout(), undefined);
  liveness.handle({ type: 'challengeRequested' }, at + 1);
  assert.deepEqual(effects(liveness), []);
});

test('ignores a PONG with the wrong nonce', () => {
  const liveness = usedLiveness(fixedRandom(0));
  const nonce = pingOf(fire(liveness).effects);
  for (const wrong of [nonce + 1n, 0n, 2n ** 64n - 1n]) liveness.handle({ type: 'pongReceived', nonce: wrong }, 100);
  assert.equal(fire(liveness).effects[0]?.type, 'declareDead');
});

test('pings again instead of declaring the peer dead when its own timer is late', () => {
  const liveness = usedLiveness(fixedRandom(0));
  fire(liveness);
  const late = fire(liveness, 30_000);
  assert.deepEqual(
    late.effects.map((effect) => effect.type),
    ['sendPing'],
  );
  assert.equal(fire(liveness).effects[0]?.type, 'declareDead');
});

test('a challenge is answered by a PONG to a later PING only', () => {
  const liveness = usedLiveness(fixedRandom(0));
  const old = pingOf(fire(liveness).effects);
  liveness.handle({ type: 'challengeRequested' }, 50);
  const fresh = pingOf(effects(liveness));
  liveness.handle({ type: 'pongReceived', nonce: old }, 60);
  assert.deepEqual(effects(liveness), []);
  liveness.handle({ type: 'pongReceived', nonce: fresh }, 70);
  assert.deepEqual(effects(liveness), [{ type: 'reportAlive' }]);
});

test('challenges cannot keep a dead tunnel alive', () => {
  const liveness = usedLiveness(fixedRandom(0));
  fire(liveness);
  let dead: number | undefined;
  for (let now = 0; now < 60_000 && dead === undefined; now += 100) {
    liveness.handle(now % 500 === 0 ? { type: 'challengeRequested' } : { type: 'timeout' }, now);
    if (effects(liveness).some((effect) => effect.type === 'declareDead')) dead = now;
  }
  assert.ok(dead !== undefined && dead <= CONFIG.deadAfterMs + 100, `dead at ${dead}`);
});

test('always has a deadline until the peer is dead, which is final', async () => {
  const step = fc.record({ kind: fc.nat(2), pick: fc.nat(20), waitMs: fc.nat(12_000) });
  await fc.assert(
    fc.property(fc.nat(), fc.array(step, { maxLength: 80, size: 'max' }), (seed, script) => {
      const liveness = new Liveness(CONFIG, seededRandom(seed), 0);
      const nonces: bigint[] = [];
      let now = 0;
      let deaths = 0;
      for (const { kind, pick, waitMs } of script) {
        now += waitMs;
        const nonce = nonces[pick % Math.max(1, nonces.length)] ?? 5n;
        if (kind === 0) liveness.handle({ type: 'timeout' }, now);
        else liveness.handle(kind === 1 ? { type: 'pongReceived', nonce } : { type: 'challengeRequested' }, now);
        for (const effect of effects(liveness)) {
          if (effect.type === 'sendPing') nonces.push(effect.nonce);
          if (effect.type === 'declareDead') deaths += 1;
        }
        assert.equal(liveness.nextTimeout() === undefined, deaths === 1);
      }
      assert.ok(deaths <= 1);
      assert.equal(new Set(nonces).size, nonces.length, 'no nonce is used twice');
    }),
  );
});

test('any message postpones the next PING and resets the timeout', () => {
  const liveness = usedLiveness(fixedRandom(0));
  for (let at = 4_000; at <= 40_000; at += 4_000) {
    liveness.handle({ type: 'messageReceived' }, at);
    assert.equal(liveness.nextTimeout(), at + CONFIG.intervalMs);
  }
  assert.equal(fire(liveness).at, 45_000);
  const death = fire(liveness);
  assert.deepEqual([death.at, death.effects.at(-1)?.type], [50_000, 'declareDead']);
});

test('pings an idle tunnel a fifth as often, and immediately when it is used', () => {
  const liveness = new Liveness(CONFIG, fixedRandom(0), 0);
  liveness.handle({ type: 'pongReceived', nonce: pingOf(fire(liveness).effects) }, 0);
  assert.equal(liveness.nextTimeout(), 5 * CONFIG.intervalMs);
  liveness.handle({ type: 'useChanged', isUsed: true }, 1_000);
  assert.equal(liveness.nextTimeout(), CONFIG.intervalMs);
  liveness.handle({ type: 'useChanged', isUsed: false }, 2_000);
  liveness.handle({ type: 'messageReceived' }, 3_000);
  assert.equal(liveness.nextTimeout(), 3_000 + 5 * CONFIG.intervalMs);
  liveness.handle({ type: 'useChanged', isUsed: true }, 18_000);
  assert.equal(fire(liveness).at, 18_000);
  const death = fire(liveness);
  assert.deepEqual([death.at, death.effects.at(-1)?.type], [23_000, 'declareDead']);
});

test('detects a dead peer on an idle tunnel within the idle timeout', () => {
  const liveness = new Liveness(CONFIG, fixedRandom(0), 0);
  liveness.handle({ type: 'pongReceived', nonce: pingOf(fire(liveness).effects) }, 10);
  fire(liveness);
  const death = fire(liveness);
  assert.equal(death.effects.at(-1)?.type, 'declareDead');
  assert.ok(death.at <= 10 + idleDeadAfterMs(CONFIG), `dead at ${death.at}`);
});

test('rejects a zero interval', () => {
  assert.throws(() => new Liveness({ intervalMs: 0, deadAfterMs: 1 }, fixedRandom(0), 0), RangeError);
});

test('a metered interval applies only while the tunnel is idle', () => {
  const metered = (intervalMs: number): Liveness => {
    const liveness = new Liveness(CONFIG, fixedRandom(0.5), 0);
    liveness.handle({ type: 'idleIntervalChanged', intervalMs }, 0);
    return liveness;
  };
  const [idle, used] = [metered(110_000), metered(110_000)];
  assert.deepEqual([fire(idle).at, fire(idle).at, idle.nextTimeout()], [110_000, 120_000, undefined]);
  used.handle({ type: 'useChanged', isUsed: true }, 60_000);
  assert.deepEqual([fire(used).at, fire(used).at, used.nextTimeout()], [60_000, 65_000, undefined]);
  assert.equal(metered(0).nextTimeout(), 25_000);
});

for (const [name, before, after, lagMs, deadAt] of [
  ['a silent tunnel is closed after 1.5 s', [], [], 0, 2_500],
  ['a second report does not extend the deadline', [], [{ type: 'relayLost' }], 0, 2_500],
  ['any message restores the normal deadline', [], [{ type: 'messageReceived' }], 0, 12_000],
  ['a late timer restores the normal deadline', [], [], 600, 10_000],
  [
    'an idle metered tunnel gets the whole timeout',
    [{ type: 'idleIntervalChanged', intervalMs: 300_000 }],
    [],
    0,
    11_000,
  ],
] as const) {
  test(`after the relay is lost, ${name}`, () => {
    const liveness = new Liveness(CONFIG, fixedRandom(0.9), 0);
    for (const event of before) liveness.handle(event, 0);
    liveness.handle({ type: 'relayLost' }, 1_000);
    pingOf(effects(liveness));
    for (const event of after) liveness.handle(event, 2_000);
    let last = fire(liveness, lagMs);
    while (!last.effects.some(({ type }) => type === 'declareDead')) last = fire(liveness);
    assert.equal(last.at, deadAt);
  });
}
