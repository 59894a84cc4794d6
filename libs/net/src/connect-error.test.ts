import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noAnswer } from './connect-error.ts';

test('a TCP timeout and a handshake timeout have different messages', () => {
  assert.match(noAnswer('root.example:7200', 'tcp').message, /: no answer; is the port open in the server firewall\?/);
  assert.match(
    noAnswer('root.example:7200', 'tls').message,
    /: the server accepted the connection but did not respond; is the server process stopped/,
  );
});
