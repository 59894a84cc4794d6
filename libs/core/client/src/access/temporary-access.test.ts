import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { carry } from '@xylem/wire';
import { TemporaryAccessWatch } from './temporary-access.ts';

const MINUTE_MS = 60_000;
const TARGET = { leaf: 'berlin', node: 'db', port: 22 };

const view = (id: string, minutes: number, changes: object = {}) => ({
  ...{ id, status: 'approved', decidedBy: 'bob', extends: null, comment: '' },
  expiresAt: new Date(minutes * MINUTE_MS).toISOString(),
  ...changes,
});

function watch(t: TestContext, listRequests: () => Promise<object[]>, nodes: object[] = []) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: 0 });
  const lines: string[] = [];
  const access = new TemporaryAccessWatch(
    listRequests,
    (line) => lines.push(line.trim()),
    async () => ({ leaves: [{ nodes }] }),
  );
  t.after(() => access.close());
  const advanceTo = async (minutes: number): Promise<string> => {
    while (Date.now() < minutes * MINUTE_MS) {
      t.mock.timers.tick(5_000);
      await nextTurn();
    }
    return lines.splice(0).join('\n');
  };
  return { access, advanceTo };
}

const grant = (changes: object): carry.Grant => ({
  ...carry.Grant.decode(Buffer.alloc(0)),
  requests: ['a'],
  ...changes,
});
const ENDS_AT_10 = { untilMs: BigInt(10 * MINUTE_MS) };

test('warns once for all connections, and only before the last extension ends', async (t) => {
  const views = [view('a', 10), view('b', 20, { extends: 'a' }), view('c', 90, { extends: 'a', status: 'pending' })];
  const { access, advanceTo } = watch(t, async () => views);
  for (const _ of [1, 2]) access.watch(TARGET, grant(ENDS_AT_10), false);
  assert.equal(await advanceTo(14), '');
  assert.match(await advanceTo(19), /^xylem: your access to db\.berlin:22 ends in 5 minutes[^\n]* extend b$/);
});

test('warns without a registry, and of an account only if the connection is SSH', async (t) => {
  const { access, advanceTo } = watch(t, () => Promise.reject(new Error('unreachable')));
  const temporaryAccount = grant({ privilegesUntilMs: ENDS_AT_10.untilMs });
  access.watch(TARGET, temporaryAccount, true);
  access.watch({ ...TARGET, port: 80 }, temporaryAccount, false);
  assert.match(await advanceTo(9), /^xylem: your access to db\.berlin:22 ends[^\n]*$/);
});

test('A188: names who revoked the request, and shows the comment as text', async (t) => {
  let views = [view('a', 10), view('b', 90, { extends: 'a', status: 'revoked', decidedBy: null })];
  const { access } = watch(t, async () => views);
  access.watch(TARGET, grant(ENDS_AT_10), false);
  assert.equal(await access.explainClose(TARGET), '');
  views = [view('a', 10, { status: 'revoked', revokedBy: 'carol', comment: 'done\u001b[2J' })];
  const cause = await access.explainClose(TARGET);
  assert.match(cause, /^; carol revoked request a \(done.+\)$/);
  assert.ok(!cause.includes('\u001b'));
});

test("warns before the owner's opening ends, and follows its extension", async (t) => {
  const { access, advanceTo } = watch(t, async () => [], [{ name: 'db', openUntilMs: 20 * MINUTE_MS }]);
  for (const _ of [1, 2]) access.watch(TARGET, grant({ requests: [], openUntilMs: ENDS_AT_10.untilMs }), false);
  assert.equal(await advanceTo(14), '');
  assert.match(
    await advanceTo(21),
    /^xylem: your access to db\.berlin:22 ends in 5 minutes, at 00:20 UTC; the site closes.*$/,
  );
});
