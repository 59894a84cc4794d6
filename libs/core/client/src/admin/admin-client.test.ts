import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorMessage } from '@xylem/base';
import { ConnectError } from '@xylem/net';
import { toAdminError } from './admin-client.ts';
import { openAdminRoute } from './admin-route.ts';

test('a registry that closes the connection is not reported as a missing address', () => {
  const closed = new ConnectError('tls', 'r1:7100', 'the server closed the connection', { reason: 'server-closed' });
  const error = toAdminError(closed, { adminDir: undefined, isThroughRootProxy: false });
  assert.match(errorMessage(error), /; see the registry's log, or xylem doctor, for the cause$/);
});

test('a list in --registry is refused with the way to name several registries', () => {
  assert.throws(() => openAdminRoute({ adminDir: 'admin', registry: ['a:7100,b:7100'] }), /repeat --registry for each/);
});
