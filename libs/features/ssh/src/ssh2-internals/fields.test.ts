import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import ssh2 from 'ssh2';
import { getChannelManager, getClientFields, getProtocol } from './fields.ts';

test('the installed ssh2 has the private fields, and a missing one is named', (t) => {
  const sock = new PassThrough();
  t.after(() => sock.destroy());
  const client = new ssh2.Client().on('error', () => undefined).connect({ sock, username: 'alice', readyTimeout: 0 });
  assert.deepEqual(getChannelManager(client)._channels, {});
  assert.deepEqual(getClientFields(client)._callbacks, []);
  Reflect.deleteProperty(getProtocol(client), '_authsQueue');
  assert.throws(() => getProtocol(client), /ssh2 internals have changed .* cannot find Protocol\._authsQueue; update/);
});
