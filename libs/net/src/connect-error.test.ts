import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connectTimeoutError } from './connect-error.ts';

test('a TCP timeout and a handshake timeout have different messages', () => {
  assert.match(
    connectTimeoutError('root.example:7200', 'tcp').message,
    /: no answer; is the port open in the server firewall\?/,
  );
  assert.match(
    connectTimeoutError('root.example:7200', 'tls').message,
    /: the server accepted the connection but did not respond; is the server process stopped/,
  );
});
