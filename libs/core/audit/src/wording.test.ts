import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeAuditDetail, describeAuditEvent } from './wording.ts';
import type { AuditLine } from './wording.ts';

function line(kind: string, outcome: string, subject: string, details: AuditLine['details'] = {}): AuditLine {
  return { time: '', service: 'root-proxy', instance: 'p1', kind, actor: 'user/ann', subject, outcome, details };
}

const textOf = (...parts: Parameters<typeof line>): string =>
  describeAuditEvent(line(...parts))
    .join(' ')
    .trim();

test('the wording follows the outcome', () => {
  assert.equal(textOf('dial.allowed', 'done', 'db.berlin:5432'), 'ann connected to db.berlin:5432');
  assert.equal(textOf('dial.allowed', 'failed', 'db.berlin:5432'), 'ann could not connect to db.berlin:5432');
  assert.equal(textOf('dial.closed', 'failed', 'db.berlin:5432'), 'ann lost the connection to db.berlin:5432');
  assert.equal(textOf('user.ssh-refused', 'denied', 'web.berlin'), 'ann was refused an SSH login to web.berlin');
});

test('every administrative change has its own wording for a failure', () => {
  const users = ['put', 'passkeys', 'published', 'removed', 'logout'].map((name) => `user.${name}`);
  for (const kind of [
    ...users,
    'token.added',
    'token.removed',
    'identity.revoked',
    'policy.set',
    'authority.rotated',
  ]) {
    assert.match(textOf(kind, 'failed', 'x'), /^ann failed to /, kind);
    assert.doesNotMatch(textOf(kind, 'done', 'x'), /failed|\(/, kind);
  }
});

test('an action on oneself is a complete sentence', () => {
  assert.equal(textOf('identity.revoked', 'done', 'user/ann'), 'ann revoked ann');
  assert.equal(textOf('user.login', 'done', 'user/ann'), 'ann signed in');
  assert.equal(textOf('identity.refused', 'denied', 'user/ann'), 'ann was refused a certificate renewal');
});

test('an unknown kind or outcome is shown by name', () => {
  assert.equal(textOf('user.login', 'failed', 'user/ann'), 'ann user.login (failed) ann');
  assert.equal(textOf('future.kind', 'done', 'x'), 'ann future.kind (done) x');
});

test('a failure shows its cause, and a success the client address', () => {
  const details = { outcome: 'refused', detail: '', source: '192.0.2.1:4000' };
  assert.equal(describeAuditDetail(line('dial.allowed', 'failed', 'x', details)), 'refused');
  assert.equal(describeAuditDetail(line('dial.allowed', 'done', 'x', details)), '192.0.2.1:4000');
});

test('a second factor does not repeat the name of its user', () => {
  assert.equal(textOf('user.mfa', 'done', 'user/ann'), 'ann presented a second factor');
  assert.equal(textOf('user.mfa-challenged', 'done', 'user/ann'), 'ann was asked for a second factor');
});

test('the events of a request and of its extension can be told apart', () => {
  const detailOf = (details: AuditLine['details']) =>
    describeAuditDetail(line('access.revoked', 'done', 'db.berlin', details));
  assert.equal(detailOf({ request: 'r0', reason: 'outage' }), 'request r0: outage');
  assert.equal(
    detailOf({ request: 'r1', extends: 'r0', reason: 'outage', comment: 'over' }),
    'request r1, which extends r0: over',
  );
});

test("an agent that disables a delegate's account is not shown as that delegate", () => {
  const event = line('database.account-disabled', 'done', 'ann_job@db.berlin', { delegate: 'job' });
  assert.equal(describeAuditEvent({ ...event, actor: 'berlin/a1' })[0], 'berlin/a1');
});
