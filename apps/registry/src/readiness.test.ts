import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { embedded, startRegistryWithCa } from './testing/world.ts';

test('a registry that is still loading its records is not ready', async (t) => {
  const store = await embedded(t);
  const loaded = Promise.withResolvers<void>();
  const connect = store.connect.bind(store);
  t.mock.method(store, 'connect', (options) => {
    const client = connect(options);
    const run = client.run.bind(client);
    client.run = async (operation, timeoutMs) => {
      if (operation.type === 'range' && operation.key === AUTHORITY_PREFIX) await loaded.promise;
      return run(operation, timeoutMs);
    };
    return client;
  });
  const registry = await startRegistryWithCa(t, 'r1', store);
  const readyz = () => fetch(`http://127.0.0.1:${registry.opsPort}/readyz`);
  await registry.ready();
  assert.match(await (await readyz()).text(), /records have not been loaded/);
  loaded.resolve();
  await eventually(async () => (await readyz()).ok);
});
