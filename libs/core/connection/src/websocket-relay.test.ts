import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { WebSocketStream } from '@xylem/net';
import { Connection } from './connection.ts';
import { SocketEndpoint } from './socket-endpoint.ts';
import { createTcpPair, createTlsPair } from './testing/socket-pairs.ts';

const PAYLOAD_BYTES = 24_000_000;

async function createWebSocketPair(t: TestContext, outer: 'tcp' | 'tls'): Promise<[WebSocketStream, WebSocketStream]> {
  const [client, server] = await (outer === 'tcp' ? createTcpPair(t) : createTlsPair(t));
  return [new WebSocketStream(client, 'client'), new WebSocketStream(server, 'server')];
}

function join(a: Duplex, b: Duplex): void {
  new Connection(new SocketEndpoint(a), new SocketEndpoint(b));
}

/** Reads `length` bytes and returns their digest. It pauses regularly, so that every hop before it must pause too. */
async function readSlowly(stream: Duplex, length: number): Promise<string> {
  const hash = createHash('sha256');
  for (let [received, reads] = [0, 0]; received < length; reads += 1) {
    if (reads % 64 === 0) await sleep(20);
    if (stream.readableLength === 0) await once(stream, 'readable');
    const piece = (stream.read() as Buffer | null) ?? Buffer.alloc(0);
    hash.update(piece);
    received += piece.length;
  }
  return hash.digest('hex');
}

test('pooled buffers stay intact when TLS is relayed between two WebSockets, in both directions at once', async (t) => {
  const [userSide, proxyFront] = await createWebSocketPair(t, 'tls');
  const [agentSide, proxyBack] = await createWebSocketPair(t, 'tcp');
  join(proxyFront, proxyBack);
  const [clientTls, agentTls] = await createTlsPair(t, [userSide.toSocket(), agentSide.toSocket()]);
  const [[user, localPort], [agentToNode, node]] = [await createTcpPair(t), await createTcpPair(t)];
  join(localPort, clientTls);
  join(agentTls, agentToNode);

  const [up, down] = [randomBytes(PAYLOAD_BYTES), randomBytes(PAYLOAD_BYTES)];
  user.write(up);
  node.write(down);
  assert.deepEqual(
    await Promise.all([readSlowly(node, PAYLOAD_BYTES), readSlowly(user, PAYLOAD_BYTES)]),
    [up, down].map((bytes) => createHash('sha256').update(bytes).digest('hex')),
  );
});
