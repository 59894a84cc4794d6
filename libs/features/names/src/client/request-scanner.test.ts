import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RequestScanner } from './request-scanner.ts';

const head = (host: string, extra = '', method = 'POST'): string =>
  `${method} /a HTTP/1.1\r\nHost: ${host}\r\n${extra}\r\n`;

test('finds every request and none inside a body, however the stream is split', () => {
  const body = head('body');
  const stream = Buffer.from(
    [
      head('a', `Content-Length: ${body.length}\r\n`) + body,
      `${head('b', 'Transfer-Encoding: chunked\r\n')}${body.length.toString(16)}\r\n${body}\r\n0\r\nA: b\r\n\r\n`,
      head('c', 'Upgrade: websocket\r\n'),
      head('d', '', 'x~y'),
    ].join(''),
  );
  for (let size = 1; size <= stream.length; size += 1) {
    const [scanner, hosts] = [new RequestScanner(), []];
    for (let at = 0; at < stream.length; at += size)
      hosts.push(...scanner.scan(stream.subarray(at, at + size)).map((headers) => headers.get('host')));
    assert.deepEqual(hosts, ['a', 'b', 'c', 'd'], `chunks of ${size} bytes`);
  }
});

test('a long method or path does not evade the check', () => {
  const scanner = new RequestScanner();
  scanner.scan(Buffer.alloc(300_000, 'a'));
  assert.equal(scanner.scan(Buffer.from(head('a'))).length, 1);
  assert.throws(() => scanner.scan(Buffer.from(`GET /${'a'.repeat(300_000)}`)), /longer than 262144 bytes/);
});

test('stops at the first bytes of another protocol', () => {
  for (const start of ['\x16\x03\x01', 'SSH-2.0-OpenSSH\r\n', 'GET /key\r\n', 'PRI * HTTP/2.0', `${head('a')}\x81`]) {
    const scanner = new RequestScanner();
    scanner.scan(Buffer.from(start, 'latin1'));
    assert.ok(scanner.isDone, start);
  }
});
