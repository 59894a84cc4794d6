import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ACCOUNT_PATH, LOGOUT_PATH } from '@xylem/api';
import { StoreMirror } from '../../store/mirror.ts';
import { PASSWORD, openRestoreBench } from '../../testing/restore-bench.ts';
import { openUserBench } from '../../testing/user-bench.ts';
import { STORES, embedded } from '../../testing/world.ts';

test('a logout does not revoke a login that follows within the same second', async (t) => {
  const { r1 } = await openRestoreBench(t, STORES[0]);
  await r1.putUser('alice', { password: PASSWORD });
  await sleep(1_000 - (Date.now() % 1_000));
  await r1.send(LOGOUT_PATH, { accessToken: (await r1.logIn('alice')).accessToken });
  const { accessToken } = await r1.logIn('alice');
  assert.equal((await r1.send(ACCOUNT_PATH, { accessToken })).status, 200);
});

test('a registry accepts the login of a new user even if its watch is late', async (t) => {
  const store = await embedded(t);
  const connect = (options) =>
    store.connect({ ...options, onNotification: (event) => void setTimeout(() => options.onNotification(event), 300) });
  const bench = await openUserBench(t, { ...store, maintain: () => store.maintain(), connect });
  const reach = t.mock.method(StoreMirror.prototype, 'reach');
  await bench.putUser('alice', { password: PASSWORD });
  const { accessToken } = await bench.logIn('alice');
  // Without a revision, every login would wait until the deadline.
  assert.ok(reach.mock.calls[0].arguments[0] > 0n);
  assert.equal((await bench.send(ACCOUNT_PATH, { accessToken })).status, 200);
});
