import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { findFirstEnd, formatAccessNotice, watchAccessEnd } from './access-end.ts';
import type { AccessEnd } from './access-end.ts';

const MINUTE_MS = 60_000;

function watch(t: TestContext, end: AccessEnd | undefined) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: 0 });
  const state = { end, lines: [] as string[] };
  const stop = watchAccessEnd(
    () => state.end,
    (notice) => state.lines.push(formatAccessNotice('db.berlin:22', notice)),
  );
  t.after(stop);
  const advanceTo = async (minutes: number): Promise<string[]> => {
    while (Date.now() < minutes * MINUTE_MS) {
      t.mock.timers.tick(5_000);
      await Promise.resolve();
    }
    return state.lines.splice(0);
  };
  return { state, stop, advanceTo };
}

test('warns once, five minutes before the end, and again after an extension', async (t) => {
  const { state, advanceTo } = watch(t, { untilMs: 60 * MINUTE_MS, request: '3f9c2a71d0' });
  assert.deepEqual(await advanceTo(54.9), []);
  assert.deepEqual(await advanceTo(55), [
    'your access to db.berlin:22 ends in 5 minutes, at 01:00 UTC; to stay connected, run: xylem access extend 3f9c2a71d0',
  ]);
  assert.deepEqual(await advanceTo(57), []);
  state.end = { untilMs: 90 * MINUTE_MS, request: '3f9c2a71d0' };
  assert.deepEqual(await advanceTo(84), ['your access to db.berlin:22 was extended until 01:30 UTC']);
  assert.match((await advanceTo(95)).join('\n'), /^your access .* ends in 5 minutes, at 01:30 UTC[^\n]*$/);
});

test('does not warn of an end that has moved, or of access that is gone', async (t) => {
  const { state, advanceTo } = watch(t, { untilMs: 20 * MINUTE_MS, request: undefined });
  await advanceTo(14);
  state.end = { untilMs: 60 * MINUTE_MS, request: undefined };
  assert.deepEqual(await advanceTo(30), []);
  state.end = { untilMs: 0, request: undefined };
  assert.deepEqual(await advanceTo(61), []);
});

test('a connection that closes at once prints nothing', async (t) => {
  const { stop, advanceTo } = watch(t, { untilMs: MINUTE_MS, request: undefined });
  stop();
  assert.deepEqual(await advanceTo(1), []);
});

test("a session at a root proxy is warned of its rule, its site's opening and its login, whichever ends first", async (t) => {
  const { state, advanceTo } = watch(t, undefined);
  const byRule = { untilMs: 10 * MINUTE_MS, request: undefined };
  assert.equal(findFirstEnd(byRule, 20 * MINUTE_MS, 60 * MINUTE_MS), byRule);
  Object.defineProperty(state, 'end', { get: () => findFirstEnd(undefined, 20 * MINUTE_MS, 60 * MINUTE_MS) });
  assert.match((await advanceTo(20.25)).join('\n'), /^your access .* at 00:20 UTC; the site closes then.*$/);
  assert.deepEqual(await advanceTo(54), ['your access to db.berlin:22 was extended']);
  assert.match((await advanceTo(61)).join('\n'), /^your access .* at 01:00 UTC; your login expires then.*$/);
});
