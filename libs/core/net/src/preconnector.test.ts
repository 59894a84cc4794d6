import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import { openWithGreeting } from './open-with-greeting.ts';
import { Preconnector } from './preconnector.ts';

test('a dial uses the connection that was started for it, unless the server has closed that', async (t) => {
  const accepted: Socket[] = [];
  const server = createServer((socket) => accepted.push(socket.on('error', () => undefined).pipe(socket)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const preconnector = new Preconnector();
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const dial = async (): Promise<number> => {
    (await openWithGreeting({ address, preconnector }, Buffer.of(0x16))).destroy();
    return accepted.length;
  };
  assert.equal(await dial(), 1);
  preconnector.start();
  assert.equal(await dial(), 2, 'while it is connecting');
  preconnector.start();
  await once(server, 'connection');
  assert.equal(await dial(), 3);
  preconnector.start();
  const [unused] = await once(server, 'connection');
  await once(unused.end(), 'close');
  assert.equal(await dial(), 5);
});
