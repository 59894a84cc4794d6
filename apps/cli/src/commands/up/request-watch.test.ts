import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { RequestWatch } from './request-watch.ts';

const LOGIN = { user: 'alice', cert: 'first', issuedAtMs: 0, notAfterMs: 3_600_000 };
const request = (id: string, actions = ['approve']) => ({
  id,
  user: 'bob',
  target: 'db.berlin',
  duration: '1h',
  privileges: [],
  actions,
});

function setUp(t: TestContext) {
  t.mock.timers.enable({ apis: ['Date'], now: 0 });
  const [list, lines] = [t.mock.fn(), [] as string[]];
  const watch = new RequestWatch(list, (text) => lines.push(text));
  const poll = async (seconds: number, answer: object, login = LOGIN): Promise<string> => {
    t.mock.timers.tick(seconds * 1_000);
    list.mock.mockImplementation(() => (answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer)));
    await watch.poll('identity', login);
    return lines.splice(0).join('|');
  };
  return { list, poll };
}

test('announces each request once, several in one message, and none again after an outage', async (t) => {
  const { poll } = setUp(t);
  const requests = [request('a'), request('own', ['revoke'])];
  assert.match(await poll(0, { requests }), /^bob requests db\.berlin for 1h; run: xylem .*access show a/);
  assert.equal(await poll(30, new CommandError(STATUS.unavailable, 'offline')), '');
  assert.equal(await poll(30, { requests }), '');
  requests.push(request('b'), request('c'));
  assert.equal(await poll(29, { requests }), '');
  assert.match(await poll(1, { requests }), /^3 access requests are waiting for your approval[^|]*$/);
});

test('names the requested account, and tells an extension from a new request', async (t) => {
  const requests = [{ ...request('b'), privileges: ['root'], extends: 'a' }];
  assert.match(await setUp(t).poll(0, { requests }), /^bob requests db\.berlin as root for another 1h; /);
});

test('asks rarely for a user who approves nothing, at once after a login, and not after its expiry', async (t) => {
  const { list, poll } = setUp(t);
  const calls = [];
  for (const [seconds, cert] of [
    [0, 'a'],
    [599, 'a'],
    [1, 'a'],
    [1, 'b'],
    [3_600, 'b'],
  ]) {
    await poll(seconds, { requests: [], mayApprove: false }, { ...LOGIN, cert });
    calls.push(list.mock.callCount());
  }
  assert.deepEqual(calls, [1, 1, 2, 3, 3]);
});
