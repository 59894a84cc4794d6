import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LoginStore } from './login-records.ts';

const DAY_MS = 86_400_000;

test('only a current login by password or passkey is extended, and an expired one only for its own apps', async () => {
  const nowMs = Date.now();
  const [wantedMs, earlierMs] = [nowMs + 14 * DAY_MS, nowMs + DAY_MS];
  const expired = { notAfterMs: nowMs - 1 };
  for (const [changes, expectedMs, writes] of [
    [{}, wantedMs, 1],
    [{ by: 'passkey' }, wantedMs, 1],
    [{ apps: { photos: wantedMs } }, wantedMs, 0],
    [{ by: 'single sign-on' }, 0, 0],
    [{ by: 'API key' }, 0, 0],
    [{ by: 'ID token' }, 0, 0],
    [expired, 0, 0],
    [{ ...expired, apps: { wiki: wantedMs } }, 0, 0],
    [{ ...expired, apps: { photos: earlierMs } }, earlierMs, 0],
    [{ ...expired, apps: { photos: wantedMs + 1 } }, wantedMs, 0],
    [undefined, 0, 0],
  ]) {
    const login = { issuedAtMs: 0, notAfterMs: earlierMs, by: 'password', address: '', client: '', root: '', trust: 1 };
    const [record, commits] = [changes && { ...login, ...changes }, []];
    const store = new LoginStore({
      mirror: { get: () => JSON.stringify(record), decode: () => undefined },
      read: async (key) => ({ key, record, modRevision: 7n }),
      commit: async (plan) => commits.push(plan) > 0,
    });
    const untilMs = await store.extendForApp('carol', 0, 'photos', wantedMs);
    assert.deepEqual([untilMs, commits.length], [expectedMs, writes], JSON.stringify(changes));
    for (const { compares, steps } of commits)
      assert.deepEqual([compares[0].modRevision, Math.round(steps[0].ttlMs / DAY_MS)], [7n, 14]);
  }
});

test("a passkey's sign-in to an app ends seven days after the user's last single sign-on", async () => {
  const nowMs = Date.now();
  for (const [daysAgo, expectedMs] of [
    [2, nowMs + 5 * DAY_MS],
    [6.5, 0],
  ]) {
    const record = {
      issuedAtMs: 0,
      notAfterMs: nowMs + DAY_MS,
      by: 'passkey',
      address: '',
      client: '',
      root: '',
      trust: 1,
    };
    const user = { name: 'carol', external: { confirmedAtMs: nowMs - daysAgo * DAY_MS } };
    const store = new LoginStore({
      mirror: { get: () => JSON.stringify(record), decode: () => user, under: () => [] },
      read: async (key) => ({ key, record, modRevision: 7n }),
      commit: async () => true,
    });
    assert.equal(await store.extendForApp('carol', 0, 'photos', nowMs + 14 * DAY_MS), expectedMs);
  }
});
