import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeAnswer } from './app-answers.ts';

const APP = { host: 'sync.test', upstream: 'sync.home:8384', options: [] };
const WITH_HEADER = { ...APP, options: [{ name: 'hostHeader', values: ['localhost'] }] };

test('an app that may reject the Host header gets the advice to set one', () => {
  for (const [app, status, body, state, isAdvised] of [
    [APP, 200, 'host', 'ok', false],
    [APP, 401, 'host', 'ok', false],
    [APP, 403, 'Host check error', 'warn', true],
    [APP, 400, 'Invalid Host header', 'warn', true],
    [APP, 403, 'Forbidden', 'ok', true],
    [WITH_HEADER, 403, 'Forbidden', 'ok', false],
    [WITH_HEADER, 403, 'Host check error', 'warn', true],
    [APP, 400, '', 'warn', true],
    [WITH_HEADER, 400, '', 'warn', false],
    [APP, 421, '', 'warn', true],
    [APP, 502, '', 'warn', false],
  ] as const) {
    const result = describeAnswer(app, status, body);
    assert.deepEqual([result.state, result.text.includes('--host-header')], [state, isAdvised], `${status} ${body}`);
  }
});

test('the advice names the host that the app receives', () => {
  assert.match(describeAnswer(APP, 403, 'Host check error').text, /allow sync\.test in .* --host-header localhost$/);
  assert.match(describeAnswer(WITH_HEADER, 403, 'Host check error').text, /allow localhost in .* --host-header NAME$/);
});

test('an app that may reject X-Forwarded-For gets the advice to trust the agent', () => {
  for (const [status, body, expected] of [
    [400, '400: Bad Request', /^warn (?!.*--host-header).*use_x_forwarded_for.*trusted_proxies/],
    [400, 'Bad Request', /^warn .*X-Forwarded-For/],
    [403, '403: Forbidden', /^ok (?!.*X-Forwarded-For)/],
  ] as const) {
    const { state, text } = describeAnswer(APP, status, body);
    assert.match(`${state} ${text}`, expected);
  }
});
