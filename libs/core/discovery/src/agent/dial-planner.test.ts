import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAgentContext } from '../testing/agent-context.ts';

const SEEKING = { kind: 'seeking' };
const CLAIMED = { kind: 'claimed', tunnel: 't' };
const RETIRING = { kind: 'retiring', tunnel: 't' };
const WAITING = { kind: 'backoff', until: 700, isRequested: false };
const TOLD_TO_WAIT = { ...WAITING, isRequested: true };

function createAgent(phases: object, config = {}) {
  const agent = createAgentContext(phases, config);
  const { planner, effects } = agent;
  const describe = ({ type, dial, target = 'any' }) =>
    type === 'dial' ? `${planner.dials.get(dial).purpose} ${target}` : `cancel ${dial}`;
  const takeEffects = () => effects.splice(0).map(describe).join(', ');
  const pump = (now: number) => {
    planner.pump(now);
    return takeEffects();
  };
  return { ...agent, takeEffects, pump, finish: () => planner.finish(planner.dials.total) };
}

test('an agent with a tunnel dials each wanted root proxy, and one without sends a single probe', () => {
  for (const [phases, dials, nextDialAt] of [
    [{ a: SEEKING, b: WAITING }, 'probe any'],
    [{ a: CLAIMED }, '', 90_000],
    [{ a: CLAIMED, b: SEEKING, c: WAITING }, 'seek b', 700],
    [{ a: CLAIMED, b: SEEKING, c: SEEKING, d: SEEKING }, 'seek b, seek c'],
    [{ a: RETIRING, b: SEEKING }, 'seek b'],
    [{ a: RETIRING }, 'probe any'],
  ]) {
    const { pump, planner } = createAgent(phases, { maxPermits: 2 });
    assert.deepEqual([pump(0), pump(0), planner.nextDialAt()], [dials, '', nextDialAt], JSON.stringify(phases));
  }
});

test("failed probes back off, and alternate between the load balancer's choice and each wanted root proxy", () => {
  const { pump, planner, finish } = createAgent({ a: SEEKING, b: TOLD_TO_WAIT, c: SEEKING });
  for (const [now, target] of [
    [0, 'any'],
    [50, 'a'],
    [150, 'any'],
    [350, 'c'],
    [750, 'any'],
    [1_550, 'a'],
  ]) {
    if (now > 0) assert.deepEqual([pump(now - 1), planner.nextDialAt()], ['', now]);
    assert.deepEqual([pump(now), planner.nextDialAt()], [`probe ${target}`, undefined]);
    planner.failed(finish(), 'timeout', 0, now);
  }
});

test('the delay of the next probe depends on how the last one ended', () => {
  for (const [end, expected] of [
    [(planner, dial) => planner.failed(dial, 'refused', 60_000, 0), 6_000],
    [(planner) => planner.duplicateReported(0), 15_000],
    [(planner) => planner.probeLanded(), 100],
  ]) {
    const { pump, planner, finish } = createAgent({});
    pump(0);
    end(planner, finish());
    assert.deepEqual([pump(0), planner.nextDialAt()], ['', expected], String(end));
  }
});

test("a failed dial waits for the longer of its own backoff and the root proxy's bounded request", () => {
  for (const [reason, retryAfterMs, until, isRequested] of [
    ['timeout', 0, 50, false],
    ['refused', 50, 50, false],
    ['refused', 4_000, 6_000, false],
    ['refused', 4_002, 6_003, true],
    ['refused', 1e9, 90_000, true],
    ['duplicate-id', 0, 15_000, true],
  ]) {
    const { pump, planner, finish, pool } = createAgent({ a: CLAIMED, b: SEEKING }, { backoffMaxMs: 6_000 });
    pump(0);
    const dial = finish();
    // Only the first failure of the entry's current dial counts.
    for (const other of [{ id: 9 }, { entry: 'forgotten' }]) planner.failed({ ...dial, ...other }, 'lost', 0, 999);
    for (const now of [0, 999]) planner.failed(dial, reason, retryAfterMs, now);
    assert.partialDeepStrictEqual(pool.get('b'), {
      attempts: 1,
      wasRefused: reason === 'refused',
      phase: { until, isRequested },
    });
  }
});

test('a connected agent probes only after a whole interval without gossip', () => {
  const { pump, planner, finish } = createAgent({ a: CLAIMED });
  assert.deepEqual([pump(89_999), pump(90_000), pump(90_001), planner.nextDialAt()], ['', 'probe any', '', undefined]);
  finish();
  assert.equal(pump(180_000), 'probe any');
  finish();
  planner.gossipReceived();
  assert.deepEqual([180_001, 270_000, 359_999, 360_000].map(pump), ['', '', '', 'probe any']);
  assert.equal(createAgent({ a: CLAIMED, b: WAITING }).pump(90_000), '');
});

test('attempts to replace a relayed tunnel share the interval of probes, unless they are quick attempts', () => {
  for (const [schedule, at, dueAt, dial, nextDialAt] of [
    ['nextQuickAttempt', 100, 100, 'direct a', undefined],
    ['nextDirectAttempt', 100, 100, 'direct a', 90_100],
    ['nextDirectAttempt', 90_001, 90_000, 'probe any', 180_000],
  ]) {
    const { pump, planner, pool, finish } = createAgent({ a: CLAIMED });
    planner.relayed[schedule] = () => ({ at, entry: pool.get('a') });
    assert.deepEqual([pump(0), planner.nextDialAt(), pump(dueAt)], ['', dueAt, dial]);
    finish();
    pump(dueAt);
    assert.equal(planner.nextDialAt(), nextDialAt);
  }
});

test('each tunnel through a draining relay gets one replacement dial at a time', () => {
  for (const [maxPermits, dials] of [
    [8, 'direct a, direct b'],
    [1, 'direct a'],
  ]) {
    const { pump, pool, deadlines } = createAgent({ a: CLAIMED, b: { ...CLAIMED, tunnel: 'u' } }, { maxPermits });
    for (const entry of pool.sorted()) entry.reroute = { at: 100, attempts: 0 };
    assert.deepEqual([pump(99), deadlines.get('relays'), pump(100)], ['', 100, dials]);
    assert.ok(deadlines.get('relays') > 100);
    assert.equal(pump(60_000), '');
  }
});

test('the last tunnel is redialled sooner than others, once a permit is free', () => {
  const { pump, planner, pool, finish } = createAgent({ a: CLAIMED, b: SEEKING }, { maxPermits: 1 });
  pump(0);
  planner.tunnelLost(pool.get('a'), 0);
  assert.partialDeepStrictEqual(pool.get('a').phase, { until: 250, isRequested: false });
  assert.deepEqual([pump(0), planner.nextDialAt(), pump(50)], ['', 50, '']);
  finish();
  assert.equal(pump(50), 'probe any');
});

test('the end of an outage cancels the probe, and every backoff that no root proxy requested', () => {
  const { pump, planner, pool, takeEffects } = createAgent({ a: WAITING, b: TOLD_TO_WAIT, c: { kind: 'retired' } });
  pump(0);
  planner.connectivityReturned();
  planner.connectivityReturned();
  assert.deepEqual(
    [takeEffects(), ...pool.sorted().map(({ phase }) => phase.kind)],
    ['cancel 1', 'seeking', 'backoff', 'retired'],
  );
});

test('a shutdown clears the timers of all dials', () => {
  const { planner, deadlines } = createAgent({});
  for (const timer of ['probe', 'optional', 'relays']) deadlines.set(timer, 1);
  planner.abandonAll();
  assert.equal(deadlines.size, 0);
});

test('a dial is cancelled once, and holds its permit until it finishes or is overdue', () => {
  const { pump, planner, pool, takeEffects, deadlines } = createAgent({ a: CLAIMED, b: SEEKING, c: SEEKING });
  pump(0);
  assert.deepEqual(
    ['a', 'c', 'c'].map((proxy) => planner.abandon(pool.get(proxy))),
    [false, true, false],
  );
  planner.abandonAll();
  assert.deepEqual([takeEffects(), planner.dials.inFlight, deadlines.next()], ['cancel 2, cancel 1', 2, 12_000]);
  for (const dial of [1, 2]) assert.equal(planner.finish(dial), undefined);
  assert.deepEqual([planner.dials.cancel(1), planner.dials.inFlight, deadlines.size], [false, 0, 0]);
  for (const dial of [0, 3]) assert.throws(() => planner.finish(dial), /never started/);
});

test('the end of another dial starts no second probe', () => {
  const { pump, planner, pool } = createAgent({ a: CLAIMED, b: SEEKING });
  pump(0);
  planner.tunnelLost(pool.get('a'), 0);
  assert.equal(pump(50), 'probe any');
  planner.finish(1);
  assert.equal(pump(50), '');
});

test('an agent waits longer each time that it meets overload, until a claim is answered', () => {
  const { pump, planner, finish } = createAgent({});
  let now = 0;
  for (const expected of [6_000, 12_000, 18_000, 22_500, 22_500, 6_000]) {
    pump(now);
    if (expected === 6_000) planner.answered();
    planner.failed(finish(), 'refused', 6_000, now);
    pump(now);
    assert.equal(planner.nextDialAt(), (now += expected));
  }
});
