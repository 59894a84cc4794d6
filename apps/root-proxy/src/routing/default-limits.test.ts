/** Checks the default dial limits in simulated time. */
import assert from 'node:assert/strict';
import { tmpdir } from 'node:os';
import { test } from 'node:test';
import { publicationLoginId } from '@xylem/api';
import { readConfig } from '../config.ts';
import { DialQuotas } from './quotas.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

const ALICE: RouterDialRequest = {
  leaf: 'berlin',
  node: 'web',
  port: 80,
  user: 'alice',
  userRequest: { who: undefined, signature: undefined },
  source: '192.0.2.1:4000',
  hops: 0,
  timeoutMs: 0,
  traceparent: '',
};
const PUBLISHED = { ...ALICE, login: publicationLoginId('8080') };
const BOB = { ...ALICE, user: 'bob' };

function createDefaultQuotas(): DialQuotas {
  const argv = ['--id', 'p1', '--registries', 'r1:7100', '--identity-dir', tmpdir(), '--peer-advertise', 'p1:7201'];
  const outcome = readConfig({ argv, env: {} });
  assert.ok('config' in outcome, JSON.stringify(outcome));
  return new DialQuotas(outcome.config.limits);
}

/** Opens and closes a connection. Returns how long the dial had to wait, or Infinity if it was refused. */
function dial(quotas: DialQuotas, request: RouterDialRequest, now: number): number {
  const admission = quotas.enter(request, now);
  if (admission.kind === 'refused') return Infinity;
  admission.leave();
  return admission.waitMs;
}

test('a published port serves 1,000 new connections a second without delay', () => {
  const quotas = createDefaultQuotas();
  for (let now = 0; now < 30_000; now += 1) assert.equal(dial(quotas, PUBLISHED, now), 0);
});

test('a user and a published port that both exceed their limits do not delay another user of the site', () => {
  const quotas = createDefaultQuotas();
  let refused = 0;
  for (let now = 0; now < 15_000; now += 1) {
    for (const request of [ALICE, ALICE, ALICE, PUBLISHED, PUBLISHED, PUBLISHED])
      if (dial(quotas, request, now) === Infinity) refused += 1;
    if (now % 10 === 0) assert.equal(dial(quotas, BOB, now), 0);
  }
  assert.ok(refused > 40_000, `${refused} dials were refused`);
});
