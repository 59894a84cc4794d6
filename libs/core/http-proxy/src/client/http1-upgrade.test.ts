import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Http1UpgradeExchange } from './http1-exchange.ts';

// Node buffers 64 KiB of a body, so with 70,000 bytes the last chunk fills the buffer and pauses the socket.
for (const size of [4, 70_000, 300_000])
  test(`forwards what follows an upgrade request whose body of ${size} bytes waited for a dial`, async (t) => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = connect(server.address().port, '127.0.0.1');
    t.after(() => {
      client.destroy();
      server.close();
    });
    const head = `POST / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: ${size}\r\n\r\n`;
    const accepted = Promise.withResolvers();
    server.on('upgrade', (...args) => accepted.resolve(Http1UpgradeExchange.accept(...args)));
    client.write(head + 'x'.repeat(size));
    const exchange = await accepted.promise;
    await delay(50);
    assert.equal((await buffer(exchange.body.chunks)).length, size);

    exchange.switchProtocols({ status: 101, headers: [] }, new PassThrough());
    assert.match(String(await once(client, 'data')), /^HTTP\/1\.1 101 /);
    client.write('late');
    assert.equal(String(await once(client, 'data')), 'late');
  });
