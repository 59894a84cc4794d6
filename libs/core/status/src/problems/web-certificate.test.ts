import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkWebCertificate } from './web-certificate.ts';

const DAY_MS = 86_400_000;
const NOW = Date.parse('2030-01-01T00:00:00Z');

function check(daysLeft: number, lifetimeDays: number, proxy?: string): string {
  const notAfterMs = BigInt(NOW + daysLeft * DAY_MS);
  const status = { notBeforeMs: notAfterMs - BigInt(lifetimeDays * DAY_MS), notAfterMs, failures: [] };
  return checkWebCertificate(status, NOW, proxy)
    .map(({ state, what, text }) => `${state} ${what}: ${text}`)
    .join('\n');
}

test('reports the days left, and warns only when renewal is overdue', () => {
  assert.equal(check(29, 90), 'ok web certificate: 29 days left, until 2030-01-30T00:00:00.000Z');
  assert.match(check(13, 90), /^warn web certificate: 13 days left.*page_certificate\.failed/);
  assert.match(check(3, 6), /^ok web certificate: 3 days left/);
  assert.equal(check(-3, 90, 'p1'), 'fail web certificate of p1: expired 3 d ago; replace web.cert and web.key');
  assert.deepEqual(checkWebCertificate(undefined, NOW), []);
});

test('reports a missing certificate and the time of the next attempt', () => {
  const failures = [{ name: '', detail: 'no route', retryAtMs: BigInt(NOW + 900_000) }];
  const [missing, failure] = checkWebCertificate({ notBeforeMs: 0n, notAfterMs: 0n, failures }, NOW);
  assert.match(missing?.text ?? '', /^not issued yet/);
  assert.match(failure.text, /^the ACME order failed: no route; next attempt in 15 min; check /);
});
