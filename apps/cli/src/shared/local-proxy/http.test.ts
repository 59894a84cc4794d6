import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { CommandError, OverloadError, STATUS } from '@xylem/client/terminal/exit';
import { httpProxy } from './http.ts';

for (const [status, error] of [
  [503, new OverloadError('this command is out of file descriptors')],
  [504, new CommandError(STATUS.temporary, 'web.berlin:80 did not respond in time')],
] as const)
  test(`responds with ${status} if ${error.message}`, async (t) => {
    const fail = () => Promise.reject(error);
    const leaves = {
      hasHost: () => Promise.resolve(true),
      all: () => Promise.resolve(new Set(['berlin'])),
      dnsPatterns: [],
    };
    const server = httpProxy({
      dialler: { refuse: () => false, dial: fail, open: fail },
      access: {},
      leaves,
      failed: () => undefined,
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    for (const line of ['CONNECT web.berlin:80', 'GET http://web.berlin/']) {
      const socket = connect(server.address().port, '127.0.0.1');
      socket.write(`${line} HTTP/1.1\r\nHost: web.berlin\r\nConnection: close\r\n\r\n`);
      assert.match(await text(socket), new RegExp(`^HTTP/1.1 ${status} [^]*xylem: ${error.message}`), line);
    }
  });

test('blocks a hidden origin even if it is listed, and does not advise allowing it', async (t) => {
  const server = httpProxy({
    dialler: { open: () => assert.fail('the node was dialled') },
    access: { origins: ['null'] },
    leaves: { hasHost: () => Promise.resolve(true), all: () => Promise.resolve(new Set(['berlin'])), dnsPatterns: [] },
    failed: () => undefined,
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const socket = connect(server.address().port, '127.0.0.1');
  socket.write('GET http://web.berlin/ HTTP/1.1\r\nHost: web.berlin\r\nOrigin: null\r\nConnection: close\r\n\r\n');
  const response = await text(socket);
  assert.match(response, /^HTTP\/1.1 403 .*hides its origin.*Referrer-Policy/s);
  assert.doesNotMatch(response, /--allow-origin/);
});
