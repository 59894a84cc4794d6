import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdvertisedAddress } from './advertised-address.ts';

test('a site proxy opens a new session once for each change of its address', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  let current = '127.0.0.1:443';
  const hellos = [];
  const address = new AdvertisedAddress(() => current, { session: { abort: () => hellos.push(address.announce()) } });
  hellos.push(address.announce());
  t.mock.timers.tick(10_000);
  current = '10.0.0.2:443';
  t.mock.timers.tick(10_000);
  address.close();
  assert.deepEqual(hellos, ['127.0.0.1:443', '10.0.0.2:443']);
});
