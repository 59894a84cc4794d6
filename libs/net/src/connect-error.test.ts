import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noAnswer } from './connect-error.ts';

test('a server that never answers is told from one that stops answering', () => {
  assert.match(noAnswer('root.example:7200', 'tcp').message, /: no answer; is the port open in the firewall there\?/);
  assert.match(
    noAnswer('root.example:7200', 'tls').message,
    /: it takes the connection and says nothing; is the server process stopped/,
  );
});
