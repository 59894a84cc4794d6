import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { Connection, SocketEndpoint } from '@xylem/connection';
import type { DatabaseProtocol } from '../../index.ts';
import { encodeRefusal } from '../../refusals.ts';
import { DatabaseClientEndpoint } from './client-endpoint.ts';
import { readBytes } from './negotiation.ts';

const hex = (digits: string): Buffer => Buffer.from(digits.replaceAll(' ', ''), 'hex');
const SSL_REQUEST = hex('00000008 04d2162f');
const STARTUP = '\0\0\0\x14\0\x03\0\0user\0alice\0\0';
const greeting = (capabilities: string): Buffer => hex(`12000000 0a 3900 01000000 0102030405060708 00 ${capabilities}`);

async function open(t: TestContext, protocol: DatabaseProtocol) {
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  const [accepted] = (await once(server, 'connection')) as [Socket];
  server.close();
  const [agent, lane] = duplexPair();
  agent.on('error', () => undefined);
  const connection = new Connection(new DatabaseClientEndpoint(accepted, protocol), new SocketEndpoint(lane));
  t.after(() => [client, accepted].forEach((socket) => socket.destroy()));
  return { client, agent, connection };
}

test('a PostgreSQL startup without TLS passes unchanged, even byte by byte', async (t) => {
  const { client, agent } = await open(t, 'postgres');
  client.setNoDelay(true);
  for (const character of STARTUP) await new Promise((resolve) => client.write(character, () => setImmediate(resolve)));
  client.end('and more');
  assert.equal(await text(agent), `${STARTUP}and more`);
});

test('GSSAPI is declined, TLS is accepted, and an early error waits for the handshake', async (t) => {
  const { client, agent } = await open(t, 'postgres');
  agent.end('early');
  client.write(hex('00000008 04d21630'));
  assert.equal(String(await readBytes(client, 1)), 'N');
  client.write(SSL_REQUEST);
  assert.equal(String(await readBytes(client, 1)), 'S');
  const secure = connectTls({ socket: client, rejectUnauthorized: false });
  secure.write(STARTUP);
  assert.equal(String(await readBytes(agent, STARTUP.length)), STARTUP);
  assert.equal(await text(secure), 'early');
});

test('direct TLS is accepted for PostgreSQL, and refused to a browser', async (t) => {
  const [own, other] = [await open(t, 'postgres'), await open(t, 'postgres')];
  const secure = connectTls({ socket: own.client, rejectUnauthorized: false, ALPNProtocols: ['postgresql'] });
  secure.on('error', () => undefined).write(STARTUP);
  assert.equal(String(await readBytes(own.agent, STARTUP.length)), STARTUP);
  assert.equal(secure.alpnProtocol, 'postgresql');
  const browser = connectTls({ socket: other.client, rejectUnauthorized: false, ALPNProtocols: ['h2'] });
  await assert.rejects(once(browser, 'secureConnect'));
  assert.equal((await other.connection.closed).reason, 'peer-reset');
});

test('plain text behind a request for TLS, and a client that leaves, end the connection', async (t) => {
  for (const sent of [Buffer.concat([SSL_REQUEST, Buffer.from(STARTUP)]), SSL_REQUEST, hex('0000')]) {
    const { client, agent, connection } = await open(t, 'postgres');
    client.end(sent);
    assert.equal((await connection.closed).reason, 'peer-reset');
    assert.equal(agent.readableLength, 0);
  }
});

test("MySQL's greeting offers TLS, and only what follows the handshake reaches the agent", async (t) => {
  const { client, agent } = await open(t, 'mysql');
  agent.write(greeting('fff7'));
  assert.deepEqual(await readBytes(client, 22), greeting('ffff'));
  client.write(Buffer.concat([hex('20000001 000a')], 36));
  connectTls({ socket: client, rejectUnauthorized: false })
    .on('error', () => undefined)
    .end('login');
  assert.equal(await text(agent), 'login');
});

test("an error in place of MySQL's greeting passes unchanged", async (t) => {
  const { client, agent } = await open(t, 'mysql');
  const refusal = encodeRefusal('mysql', 'unavailable', 'the server is down');
  agent.end(refusal);
  assert.deepEqual(await buffer(client), refusal);
});

test("a MySQL client that is late with its login gets the agent's error", async (t) => {
  const { client, agent } = await open(t, 'mysql');
  agent.write(greeting('fff7'));
  await readBytes(client, 22);
  agent.end('too late');
  assert.equal(await text(client), 'too late');
});

test('a reset between two replies reaches the client as an error with its cause', async (t) => {
  const { client, agent, connection } = await open(t, 'postgres');
  client.write(STARTUP);
  agent.write('Z\0\0\0\x05I');
  await readBytes(client, 6);
  connection.abort('denied', 'the login was revoked');
  const expected = encodeRefusal('postgres', 'denied', 'the login was revoked');
  assert.deepEqual(await readBytes(client, expected.length), expected);
});
