import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { createRedirector } from './redirect.ts';

test('redirects to the same host and path on the public port, and answers pending ACME challenges', async (t) => {
  let root = '';
  const redirect = createRedirector({ publicAddress: () => root, keyAuthorizations: () => ['token.print'] });
  const server = createServer({ allowHalfOpen: true }, redirect);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const cases = [
    ['root.test:443', '/a?b=c', 'wiki.test', '307 https://wiki.test/a?b=c'],
    ['root.test:7200', '//other.test/', 'wiki.test:80', '307 https://wiki.test:7200//other.test/'],
    ['', '/', '[::1]:80', '307 https://[::1]/'],
    ['', '/.well-known/acme-challenge/other', 'a.test', '307 https://a.test/.well-known/acme-challenge/other'],
    ['', '/.well-known/acme-challenge/token', 'a.test', '200 token.print'],
    ['', '/', 'a.test@other.test', '400 '],
    ['', 'http://other.test/', 'a.test', '400 '],
  ];
  for (const [address, target, host, expected] of cases) {
    root = address;
    const socket = connect(server.address().port, '127.0.0.1');
    socket.write(`GET ${target} HTTP/1.1\r\nHost: ${host}\r\nCookie: a=${'b'.repeat(60_000)}\r\n\r\n`);
    const response = await text(socket);
    const detail = /(?<=^Location: )\S+|token\.print/m.exec(response)?.[0] ?? '';
    assert.equal(`${response.split(' ')[1]} ${detail}`, expected);
  }
});
