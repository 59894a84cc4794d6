import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { describe, test } from 'node:test';
import { readHostPort } from '@xylem/net';
import { freeAddress } from '@xylem/testkit';
import { withoutAddress } from '@xylem/testkit/skips';
import { connectNode, isSpecialAddress, openUdpFlow } from './connect.ts';

const skip = await withoutAddress('::1');

describe('special addresses', () => {
  for (const address of [
    '0.0.0.0',
    '0.1.2.3',
    '127.0.0.1',
    '127.255.0.1',
    '169.254.169.254',
    '224.0.0.1',
    '255.255.255.255',
    '::',
    '::1',
    '::ffff:127.0.0.1',
    '::ffff:10.0.0.1',
    '64:ff9b::7f00:1',
    '2001:0:1::',
    '2002:7f00:1::',
    'fe80::1',
    'ff02::1',
  ]) {
    test(`include ${address}`, () => assert.equal(isSpecialAddress(address), true));
  }
  for (const address of [
    '10.0.0.1',
    '172.16.0.1',
    '192.168.1.1',
    '8.8.8.8',
    '64:ff9b::a00:1',
    'fd00::1',
    '2a00:1450::1',
  ]) {
    test(`do not include ${address}, which nodes may use`, () => assert.equal(isSpecialAddress(address), false));
  }
});

describe('connecting by name', () => {
  const never = new AbortController().signal;

  test('looks the name up once and connects to the address that was checked', async () => {
    const server = createServer((socket) => socket.end());
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const bound = server.address();
    const port = bound !== null && typeof bound === 'object' ? bound.port : 0;
    let lookups = 0;
    const resolve = async (): Promise<readonly string[]> => {
      lookups += 1;
      return ['127.0.0.1'];
    };
    const denied = await connectNode({
      address: { host: 'rebind.example', port },
      timeoutMs: 1_000,
      signal: never,
      resolve,
    });
    assert.equal(denied.kind === 'failed' && denied.outcome, 'denied');
    assert.equal(lookups, 1);
    const listed = await connectNode({
      address: { host: 'localhost', port },
      timeoutMs: 1_000,
      signal: never,
      resolve,
    });
    assert.equal(listed.kind, 'connected');
    assert.equal(lookups, 1, 'localhost is not asked of a resolver');
    if (listed.kind === 'connected') listed.socket.destroy();
    await new Promise((done) => server.close(done));
  });

  test('reaches a TCP service on localhost that listens only on ::1', { skip }, async (t) => {
    const { port } = readHostPort(await freeAddress());
    const server = createServer((socket) => socket.end()).listen(port, '::1');
    t.after(() => server.close());
    await once(server, 'listening');
    const result = await connectNode({ address: { host: 'localhost', port }, timeoutMs: 30_000, signal: never });
    assert.ok(result.kind === 'connected', JSON.stringify(result));
    assert.equal(result.socket.remoteAddress, '::1');
    result.socket.destroy();
  });

  test('delivers the first datagram to a UDP service on localhost that listens only on ::1', { skip }, async (t) => {
    const { port } = readHostPort(await freeAddress());
    const server = createSocket('udp6').bind(port, '::1');
    t.after(() => server.close());
    await once(server, 'listening');
    const flow = await openUdpFlow({ address: { host: 'localhost', port }, timeoutMs: 30_000, signal: never });
    assert.ok(flow.kind === 'connected');
    t.after(() => flow.side.fail('the test has ended'));
    flow.side.write([Buffer.from('\0\x05hello')]);
    assert.equal(String((await once(server, 'message'))[0]), 'hello');
  });

  test('reports a name that has no addresses', async () => {
    const resolve = async (): Promise<readonly string[]> => [];
    const result = await connectNode({
      address: { host: 'empty.example', port: 1 },
      timeoutMs: 1_000,
      signal: never,
      resolve,
    });
    assert.equal(result.kind === 'failed' && result.outcome, 'unreachable');
  });

  test('stops immediately when aborted', async () => {
    const giveUp = new AbortController();
    const pending = connectNode({
      address: { host: 'slow.example', port: 1 },
      timeoutMs: 60_000,
      signal: giveUp.signal,
      resolve: () => new Promise(() => {}),
    });
    giveUp.abort();
    assert.equal((await pending).kind, 'failed');
  });
});
