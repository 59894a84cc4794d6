import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ForwardingError } from '@xylem/http-proxy';
import { NotConnectedError } from '@xylem/proxy/routing/in-process';
import { describeAppFailure } from './failures.ts';

test("a failed dial never gets a status that a client takes for the app's verdict on its request", () => {
  for (const [outcome, expected] of Object.entries({
    'no-such-node': 503,
    'no-such-leaf': 503,
    'leaf-offline': 503,
    overloaded: 503,
    invalid: 502,
    refused: 502,
    unreachable: 502,
    'tunnel-lost': 502,
    'timed-out': 504,
    denied: 403,
  })) {
    const { status, cause } = describeAppFailure(new NotConnectedError(outcome, 'why'), undefined);
    assert.deepEqual([status, cause], [expected, outcome]);
  }
});

test('only a signed-in user and the log get the details of a failure behind the root proxy', () => {
  const outcomes = ['no-such-node', 'no-such-leaf', 'leaf-offline', 'invalid', 'refused', 'timed-out', 'denied'];
  const errors = [
    ...outcomes.map((outcome) => new NotConnectedError(outcome, 'private')),
    ...['not-http', 'certificate-name', 'tunnel-lost'].map((failure) => new ForwardingError(failure, 'private')),
  ];
  const app = { leaf: 'home', node: 'nas', port: 80 };
  for (const authMethod of ['sign-in', 'key', 'public']) {
    for (const error of errors) {
      const { text, detail, cause } = describeAppFailure(error, { authMethod, app, exchange: {} });
      assert.equal(/private|nas/.test(text), authMethod === 'sign-in', `${authMethod}, ${cause}: ${text}`);
      assert.match(detail, /private/);
    }
    assert.match(
      describeAppFailure(new ForwardingError('bad-request', 'why'), { authMethod, app, exchange: {} }).text,
      /why/,
    );
  }
});

test('a client is asked to come back only if repeating its request is safe', () => {
  for (const [method, error, expected] of [
    ['GET', new ForwardingError('tunnel-lost', 'why'), [503, '5']],
    ['PROPFIND', new NotConnectedError('tunnel-lost', 'why'), [503, '5']],
    ['POST', new ForwardingError('tunnel-lost', 'why'), [502, undefined]],
    ['POST', new NotConnectedError('leaf-offline', 'why'), [503, '5']],
    ['GET', new ForwardingError('reset', 'why'), [502, undefined]],
  ]) {
    const { status, headers } = describeAppFailure(error, { authMethod: 'public', exchange: { method } });
    assert.deepEqual([status, new Map(headers).get('Retry-After')], expected, JSON.stringify([method, error]));
  }
});
