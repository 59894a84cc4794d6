import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DialQuotas } from './quotas.ts';
import type { QuotaAdmission } from './quotas.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

const plenty = { dialsPerSecond: 1_000, dialBurst: 1_000, connections: 1_000 };

function order(changes: Partial<RouterDialRequest> = {}): RouterDialRequest {
  const base = {
    leaf: 'berlin',
    node: 'web',
    port: 80,
    user: 'alice',
    userRequest: { who: undefined, signature: undefined },
    source: '192.0.2.1:4000',
  };
  return { ...base, hops: 0, timeoutMs: 0, traceparent: '', ...changes };
}

function refusal(admission: QuotaAdmission): string {
  assert.equal(admission.kind, 'refused');
  return admission.kind === 'refused' ? admission.detail : '';
}

test("dials over a user's rate limit wait up to 2 s and are then rejected with a retry delay, without affecting other users", () => {
  const quotas = new DialQuotas({ perUser: { ...plenty, dialsPerSecond: 10, dialBurst: 2 }, perLeaf: plenty });
  const waits = Array.from({ length: 22 }, () => quotas.enter(order(), 0)).map((each) =>
    each.kind === 'granted' ? each.waitMs : refusal(each),
  );
  assert.deepEqual(waits, [0, 0, ...Array.from({ length: 20 }, (_, index) => 100 * (index + 1))]);
  assert.match(
    refusal(quotas.enter(order(), 0)),
    /^user alice exceeded the rate limit of 10 dials per second; try again in 100 ms$/,
  );
  assert.equal(quotas.enter(order({ user: 'bob' }), 0).kind, 'granted');
  assert.equal(quotas.enter(order(), 100).kind, 'granted');
});

test("a leaf cluster's limit covers all its users, including forwarded ones, and does not affect other leaf clusters", () => {
  const quotas = new DialQuotas({ perUser: plenty, perLeaf: { ...plenty, connections: 2 } });
  assert.equal(quotas.enter(order(), 0).kind, 'granted');
  assert.equal(quotas.enter(order({ user: 'bob', hops: 1 }), 0).kind, 'granted');
  assert.match(refusal(quotas.enter(order({ user: 'carol' }), 0)), /^site berlin has 2 connections open/);
  assert.equal(quotas.enter(order({ leaf: 'tokyo' }), 0).kind, 'granted');
});

test("a forwarded dial does not count against the user's limit again", () => {
  const quotas = new DialQuotas({ perUser: { ...plenty, connections: 1 }, perLeaf: plenty });
  assert.equal(quotas.enter(order({ hops: 1 }), 0).kind, 'granted');
  assert.equal(quotas.enter(order({ hops: 1 }), 0).kind, 'granted');
});

test('a rejected dial holds no slot, and a released slot can be reused', () => {
  const quotas = new DialQuotas({ perUser: plenty, perLeaf: { ...plenty, connections: 1 } });
  const first = quotas.enter(order(), 0);
  for (let index = 0; index < 2_000; index += 1) quotas.enter(order({ user: `u${index % 3}` }), index);
  if (first.kind === 'granted') first.leave();
  assert.equal(quotas.enter(order(), 3_000).kind, 'granted');
});

test("a dial that the site's rate refuses holds no slot, and is no reason to evict", () => {
  const one = { ...plenty, connections: 1 };
  const quotas = new DialQuotas({ perUser: one, perLeaf: { ...one, dialsPerSecond: 0.1, dialBurst: 1 } });
  quotas.enter(order(), 0).leave();
  assert.deepEqual(Object.keys(quotas.enter(order(), 0)), ['kind', 'detail']);
  assert.equal(quotas.enter(order(), 10_000).kind, 'granted');
});
