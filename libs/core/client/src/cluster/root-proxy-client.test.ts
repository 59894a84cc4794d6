import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConnectError } from '@xylem/net';
import { toRootProxyError } from './root-proxy-client.ts';

test('a user whose stored root no longer signs is told to log in', () => {
  const error = new ConnectError('tls', 'root.example:7200', 'not trusted', { reason: 'untrusted-ca' });
  assert.match(String(toRootProxyError(error)), /if the CA was rotated, run xylem login; otherwise try: xylem doctor$/);
});
