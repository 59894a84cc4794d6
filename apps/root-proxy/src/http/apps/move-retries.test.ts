import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MoveRetries } from './move-retries.ts';

test('a move that may have been made is not repeated', () => {
  const moves = new MoveRetries();
  for (const [host, method, status, isRepeated] of [
    ['a.example', 'GET', 200, false],
    ['a.example', 'MOVE', 404, false],
    ['a.example', 'MOVE', 502, true],
    ['a.example', 'MOVE', 201, false],
    ['b.example', 'MOVE', 502, true],
    ['a.example', 'MOVE', 412, false],
    ['a.example', 'MOVE', 502, false],
    ['a.example', 'MOVE', 502, true],
  ]) {
    const destination = `https://${host}/a`;
    const request = { host, scheme: 'https', authority: host, exchange: { method, headers: { destination } }, app: {} };
    const headers = moves.editRetry([['Destination', destination]], status, request);
    assert.equal(headers !== undefined, isRepeated, `${host} ${method} ${status}`);
  }
});
