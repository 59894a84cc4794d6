import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import { it } from 'node:test';
import timers from 'node:timers/promises';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { DEVICE_START_PATH, deviceLoginProof } from './device-login.ts';
import type { LoginExchange } from './login.ts';

it('polls less often while the registry is unreachable, and permanently after it asks to slow down', async (t) => {
  const sleep = t.mock.method(timers, 'setTimeout', () => Promise.resolve());
  syncBuiltinESMExports();
  t.after(() => {
    sleep.mock.restore();
    syncBuiltinESMExports();
  });
  const down = new EnrolmentError('no response', { stage: 'http' });
  const tooMany = new EnrolmentError('too many polls', { stage: 'answer', code: 'too-many' });
  const denied = new EnrolmentError('denied', { stage: 'answer', code: 'denied', final: true });
  const failures = [down, down, down, down, undefined, tooMany, undefined, denied];
  const started = { userCode: 'BCDF-GHJK', deviceCode: 'secret', expiresInMs: 600_000, intervalMs: 2_000 };
  const send: LoginExchange['send'] = (path, _, shape) => {
    if (path === DEVICE_START_PATH) return Promise.resolve(shape.parse(started));
    const failure = failures.shift();
    return failure === undefined ? Promise.resolve(shape.parse({ isPending: true })) : Promise.reject(failure);
  };
  const proof = deviceLoginProof({ machine: 'm', account: 'a', system: 's', user: undefined, onStarted: () => {} });
  assert.ok(proof.kind === 'exchange');
  await assert.rejects(proof.run({ request: '', previous: undefined, send }), denied);
  assert.deepEqual(
    sleep.mock.calls.map((call) => call.arguments[0]),
    [2_000, 4_000, 8_000, 16_000, 16_000, 2_000, 7_000, 7_000],
  );
});
