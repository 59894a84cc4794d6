import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';

export type SocketPair = readonly [client: Socket, server: Socket];

/** A pre-shared key spares the tests a CA. */
const PSK = Buffer.alloc(32, 1);
const CIPHERS = 'TLS_AES_128_GCM_SHA256';

/** Returns both ends of a loopback connection, which are destroyed after the test. */
export async function createTcpPair(t: TestContext): Promise<SocketPair> {
  const server = createServer({ allowHalfOpen: true, noDelay: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true, noDelay: true });
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')]);
  server.close();
  return destroyAfter(t, [client, accepted as Socket]);
}

/** Returns both ends of a TLS session. By default, it runs on a new loopback connection. */
export async function createTlsPair(t: TestContext, transport?: SocketPair): Promise<SocketPair> {
  const [near, far] = transport ?? (await createTcpPair(t));
  const server = createTlsServer({ ciphers: CIPHERS, pskCallback: () => PSK });
  server.emit('connection', far);
  const client = connectTls({
    socket: near,
    ciphers: CIPHERS,
    pskCallback: () => ({ psk: PSK, identity: 'test' }),
    checkServerIdentity: () => undefined,
  });
  const [[accepted]] = await Promise.all([once(server, 'secureConnection'), once(client, 'secureConnect')]);
  return destroyAfter(t, [client, accepted as Socket]);
}

function destroyAfter(t: TestContext, pair: SocketPair): SocketPair {
  for (const socket of pair) {
    socket.on('error', () => undefined);
    t.after(() => socket.destroy());
  }
  return pair;
}
