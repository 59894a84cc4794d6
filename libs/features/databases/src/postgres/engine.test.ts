import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { CANCEL_REQUEST, encodeMessage } from './messages.ts';
import { startup } from './testing/client-messages.ts';
import { Gateway } from './testing/gateway.ts';

const TARGET = { port: 0, ca: '', user: 'admin', password: 'admin-password' };
const down = new Gateway(TARGET, { connect: () => Promise.reject(new Error('connection refused')) });

test('A212: replication and a database name that PostgreSQL would truncate are refused', async () => {
  for (const value of ['true', 'database', '1', 'y'])
    await assert.rejects(down.logIn({}, startup('replication', 'off', 'replication', value)), {
      code: '28000',
      message: /replication connections are not allowed/,
    });
  await assert.rejects(down.logIn({}, startup('database', 'é'.repeat(32))), /use 1 to 63 bytes/);
});

test('answers a malformed startup packet in the protocol', async () => {
  for (const packet of [
    Buffer.from('GET / HTTP/1.1\r\n'),
    encodeMessage('', 0x2_0000),
    startup('odd'),
    startup('user', ''),
    encodeMessage('', CANCEL_REQUEST, 1),
  ])
    await assert.rejects(down.logIn({}, packet), { code: '08P01', message: /^xylem: invalid startup packet/ });
});

test('reports a server that is down, with the only code that makes pg_isready fail', async () => {
  await assert.rejects(down.logIn(), { code: '57P03', message: /connection refused/ });
});

test('gives up on a silent client', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const client = down.open(Buffer.of(0));
  await nextTurn();
  context.mock.timers.tick(15_000);
  await assert.rejects(client.readToReady(), /no answer within 15 s/);
});

const SASL = encodeMessage('R', 10, 'SCRAM-SHA-256', '');
for (const [behaviour, hasTls, answers, message] of [
  ['declines TLS', true, [Buffer.from('N')], /does not offer TLS/],
  ['sends plain data after accepting TLS', true, [Buffer.from('SR')], /does not speak/],
  ['speaks another protocol', false, [Buffer.from('SSH-2.0-x\r\n')], /does not speak/],
  ['wants a cleartext password without TLS', false, [encodeMessage('R', 3)], /cleartext password without TLS/],
  ['wants GSSAPI', false, [encodeMessage('R', 7)], /unsupported authentication method 7/],
  ['omits its SCRAM proof', false, [SASL, encodeMessage('R', 0)], /did not prove/],
  ['changes the SCRAM nonce', false, [SASL, encodeMessage('R', 11, Buffer.from('r=a,s=AA==,i=1'))], /malformed/],
] as const)
  test(`refuses a server that ${behaviour}`, async () => {
    await using server = createServer((socket) =>
      socket.on('error', () => undefined).once('data', () => socket.write(Buffer.concat(answers))),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    await assert.rejects(new Gateway({ ...TARGET, port }, hasTls ? {} : { tls: undefined }).logIn(), message);
  });
