import assert from 'node:assert/strict';
import { test } from 'node:test';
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
