import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { loopbackAddress } from './service-directory.ts';

const portOf = (address: string) => Number(address.split(':')[1]);

test('a service gets its preferred port, or else a distinct one outside the ephemeral range', async (t) => {
  const address = await freeAddress();
  assert.equal(await loopbackAddress(portOf(address)), address);

  const other = createServer().listen(portOf(address), '127.0.0.1');
  t.after(() => other.close());
  await once(other, 'listening');
  const ports = [];
  for (let count = 0; count < 400; count += 1) ports.push(portOf(await loopbackAddress(portOf(address))));
  assert.equal(new Set(ports).size, ports.length);
  assert.deepEqual(
    ports.filter((port) => port < 10_000 || port > 19_999),
    [],
  );
});
