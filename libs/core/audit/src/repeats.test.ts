import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { openAudit } from './log.ts';
import { RepeatedRefusals } from './repeats.ts';
import type { AuditEntry } from './types.ts';

const HOUR_MS = 3_600_000;

function refusal(port: number, changes: Partial<AuditEntry> = {}): AuditEntry {
  const details = { source: `192.0.2.1:${port}`, cause: 'revoked' };
  return {
    kind: 'request.denied',
    actor: 'leaf/berlin/agent/a1',
    subject: 'proxy/p1',
    outcome: 'denied',
    details,
    ...changes,
  };
}

async function open(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const written: AuditEntry[] = [];
  const onEntry = (entry: AuditEntry): void => void written.push(entry);
  return { written, log: await openAudit({ file: undefined, service: 's', instance: 'i', onEntry, onAlarm() {} }) };
}

test('a day of retries by a removed machine takes one event an hour, and every retry is counted', async (t) => {
  const { written, log } = await open(t);
  const attempts = 16 * 60 * 24;
  for (let port = 0; port < attempts; port += 1) {
    log.record(refusal(port));
    t.mock.timers.tick(60_000 / 16);
  }
  await log.close();
  assert.deepEqual(written[0], refusal(0));
  const period = { from: '1970-01-01T00:00:03.750Z', to: '1970-01-01T00:00:56.250Z' };
  assert.deepEqual(written[1]?.details, { source: '192.0.2.1', cause: 'revoked', repeats: 15, ...period });
  assert.equal(written.length, 30);
  assert.equal(
    written.reduce((sum, { details }) => sum + Number(details?.['repeats'] ?? 1), 0),
    attempts,
  );
});

for (const [what, first, second, events] of [
  ['from another port', {}, {}, 1],
  ['from another address', {}, { details: { source: '192.0.2.2:1', cause: 'revoked' } }, 2],
  ['with another cause', {}, { details: { source: '192.0.2.1:1', cause: 'role' } }, 2],
  ['of another machine', {}, { actor: 'leaf/berlin/agent/a2' }, 2],
  ['of another request', {}, { subject: 'attach' }, 2],
  ['of a join', { kind: 'identity.refused', actor: '[::1]:1' }, { actor: '[::1]:2' }, 1],
  ['of a login', { kind: 'user.login-refused' }, {}, 2],
] as const)
  test(`a second refusal ${what} is ${events === 1 ? 'counted' : 'logged'}`, async (t) => {
    const { written, log } = await open(t);
    log.record(refusal(1, first));
    log.record(refusal(2, { ...first, ...second }));
    assert.equal(written.length, events);
  });

test('a refusal is logged at once again after a quiet hour', async (t) => {
  const { written, log } = await open(t);
  log.record(refusal(1));
  for (let ms = 0; ms < 3 * HOUR_MS; ms += 60_000) t.mock.timers.tick(60_000);
  log.record(refusal(2));
  assert.deepEqual(written, [refusal(1), refusal(2)]);
});

test('a count has the latest revision, by which a restore orders the log', () => {
  const written: AuditEntry[] = [];
  const refusals = new RepeatedRefusals((entry) => void written.push(entry));
  for (const port of [1, 2]) refusals.absorbs(refusal(port, { revision: 5 }));
  refusals.follow(refusal(0, { kind: 'user.put', revision: 9 }));
  refusals.follow(refusal(0, { kind: 'log.dropped' }));
  refusals.close();
  assert.deepEqual(
    written.map(({ revision }) => revision),
    [9],
  );
});
