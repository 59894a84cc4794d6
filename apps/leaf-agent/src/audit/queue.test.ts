import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AuditEventQueue } from './queue.ts';

test("one user's flood of database logins leaves room for other users and other kinds", () => {
  const queue = new AuditEventQueue('/nonexistent/queue.json');
  const add = (kind, user) =>
    queue.add({ kind, actor: `user/${user}`, subject: 'orders.berlin:5432', outcome: 'done' });
  for (let count = 0; count < 20_000; count++) add('database.login', 'app');
  add('database.login', 'bob');
  add('user.ssh-forward', 'app');
  const delivered = new Set();
  for (let events = queue.peek(); events.length > 0; events = queue.peek()) {
    for (const { kind, actor } of events) delivered.add(`${kind} ${actor}`);
    queue.acknowledge(events.length);
  }
  assert.deepEqual(
    [...delivered],
    ['database.login user/app', 'database.login user/bob', 'user.ssh-forward user/app', 'agent.events-lost '],
  );
});
