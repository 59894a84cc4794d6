import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AttachQuotas } from './attach-quotas.ts';

test('an agent that attaches a thousand times a second is rejected with a retry delay after its burst', () => {
  const quotas = new AttachQuotas();
  let granted = 0;
  for (let ms = 0; ms < 1_000; ms += 1) {
    const refusal = quotas.enter('berlin', 'a1', ms);
    if (refusal === undefined) {
      granted += 1;
      quotas.left('berlin', 'a1');
    } else assert.ok(refusal.retryAfterMs > 0 && refusal.retryAfterMs <= 1_000);
  }
  assert.ok(granted >= 60 && granted <= 61, `${granted} attached`);
  assert.equal(quotas.enter('berlin', 'a2', 1_000), undefined, 'its sibling is not held up');
  assert.equal(quotas.enter('tokyo', 'a1', 1_000), undefined, 'nor is another leaf cluster');
});

test('the agents of one leaf cluster share its rate limit', () => {
  const quotas = new AttachQuotas();
  let granted = 0;
  for (let agent = 0; agent < 2_000; agent += 1) if (quotas.enter('berlin', `a${agent}`, 0) === undefined) granted += 1;
  assert.equal(granted, 400);
  assert.equal(quotas.enter('tokyo', 'a1', 0), undefined);
});

test('limits the number of tunnels per agent, and frees a slot when a tunnel closes', () => {
  const quotas = new AttachQuotas();
  for (let index = 0; index < 32; index += 1) assert.equal(quotas.enter('berlin', 'a1', 0), undefined);
  assert.match(quotas.enter('berlin', 'a1', 0)?.detail ?? '', /limit of 32 tunnels on this root proxy/);
  quotas.left('berlin', 'a1');
  assert.equal(quotas.enter('berlin', 'a1', 0), undefined);
});

test("all of a user's shares have one rate limit, although each run has a new site", () => {
  const quotas = new AttachQuotas();
  const refusals = Array.from({ length: 500 }, (_, run) => quotas.enter(`run-${run}`, 'share', 0, 'alice'));
  assert.equal(refusals.filter((refusal) => refusal === undefined).length, 400);
  assert.equal(quotas.enter('another', 'share', 0, 'bob'), undefined);
  assert.equal(quotas.enter('alice', 'a1', 0), undefined);
});
