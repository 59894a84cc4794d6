import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DialReplayCache } from '@xylem/agent/trust/dial-authenticator';
import { VerificationBackoff } from './gossip-verification.ts';

const MINUTE_MS = 60_000;
const SIGNED_MS = 1_700_000_000_000;

describe('signed dials', () => {
  const clocks = () => {
    const at = { now: 0, wallNow: SIGNED_MS };
    return { at, clocks: { now: () => at.now, wallNow: () => at.wallNow } };
  };
  const pass = (at: { now: number; wallNow: number }, ms: number): void => {
    at.now += ms;
    at.wallNow += ms;
  };

  it('are accepted once within 30 s, with one minute of clock tolerance', () => {
    const { at, clocks: own } = clocks();
    const seen = new DialReplayCache(own);
    assert.equal(seen.take('a', SIGNED_MS, 'alice'), 'new');
    assert.equal(seen.take('a', SIGNED_MS, 'alice'), 'replay');
    assert.equal(seen.take('b', SIGNED_MS + MINUTE_MS + 1, 'alice'), 'stale');
    pass(at, 90_000);
    assert.equal(seen.take('a', SIGNED_MS, 'alice'), 'replay');
    assert.equal(seen.take('b', SIGNED_MS, 'alice'), 'new');
    pass(at, 1);
    assert.equal(seen.take('c', SIGNED_MS, 'alice'), 'stale');
  });

  it('are rejected when the replay cache is full', () => {
    const { at, clocks: own } = clocks();
    const seen = new DialReplayCache(own, 2);
    assert.deepEqual(
      ['a', 'b', 'c', 'a'].map((nonce) => seen.take(nonce, SIGNED_MS, nonce)),
      ['new', 'new', 'full', 'replay'],
    );
    pass(at, 4 * MINUTE_MS);
    assert.equal(seen.take('c', at.wallNow, 'alice'), 'new');
  });

  it('of one sender fill at most half of the replay cache', () => {
    const { at, clocks: own } = clocks();
    const seen = new DialReplayCache(own, 4);
    assert.deepEqual(
      ['a', 'b', 'c'].map((nonce) => seen.take(nonce, SIGNED_MS, 'alice')),
      ['new', 'new', 'full'],
    );
    assert.equal(seen.take('d', SIGNED_MS, 'bob'), 'new');
    assert.equal(seen.take('a', SIGNED_MS, 'bob'), 'replay');
    pass(at, 4 * MINUTE_MS);
    assert.equal(seen.take('c', at.wallNow, 'alice'), 'new');
  });

  it('are accepted from one sender at the default rate limit for longer than they are stored', () => {
    const { at, clocks: own } = clocks();
    const seen = new DialReplayCache(own);
    for (let dial = 0; dial < 160_000; dial += 1) {
      pass(at, 1);
      assert.equal(seen.take(String(dial), at.wallNow, 'alice'), 'new');
    }
  });

  it('A16: cannot be replayed after the clock is set back', () => {
    const { at, clocks: own } = clocks();
    const seen = new DialReplayCache(own);
    assert.equal(seen.take('a', SIGNED_MS, 'alice'), 'new');
    pass(at, 10 * MINUTE_MS);
    assert.equal(seen.take('b', at.wallNow, 'alice'), 'new');
    at.wallNow = SIGNED_MS;
    assert.equal(seen.take('a', SIGNED_MS, 'alice'), 'stale');
  });
});

describe('verification backoff', () => {
  it('doubles up to one minute and resets after a valid statement', () => {
    const suspicion = new VerificationBackoff();
    assert.equal(suspicion.ignores(0), false);
    let now = 0;
    for (const pauseMs of [1_000, 2_000, 4_000]) {
      suspicion.refused(now);
      assert.deepEqual([suspicion.ignores(now + pauseMs - 1), suspicion.ignores(now + pauseMs)], [true, false]);
      now += pauseMs;
    }
    for (let times = 0; times < 20; times += 1) suspicion.refused(now);
    assert.deepEqual([suspicion.ignores(now + MINUTE_MS - 1), suspicion.ignores(now + MINUTE_MS)], [true, false]);
    suspicion.accepted();
    suspicion.refused(now);
    assert.equal(suspicion.ignores(now + 1_000), false);
  });
});
