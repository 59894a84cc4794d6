// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { test } from 'node:test';

const MIB = 1_048_576;

test('A51: a user with too many stalled connections loses the oldest, and other users are unaffected', async (t) => {
  // Allow three stalled connections.
  t.mock.method(process, 'constrainedMemory', () => 12 * MIB);
  const { Connection } = await import('./connection.ts');
  const { SocketEndpoint } = await import('./socket-endpoint.ts');
  const open = (
    owner: string,
  ): { readonly user: Duplex; readonly closed: InstanceType<typeof Connection>['closed'] } => {
    const [[user, near], [node, far]] = [duplexPair(), duplexPair()];
    const connection = new Connection(new SocketEndpoint(near), new SocketEndpoint(far));
    connection.owner = owner;
    node.on('error', () => undefined).write(Buffer.alloc(4 * MIB));
    return { user: user.on('error', () => undefined), closed: connection.closed };
  };
  const alice = open('alice');
  const [first, second] = Array.from({ length: 4 }, () => open('mallory'));
  for (const one of [first, second]) assert.equal((await one?.closed)?.reason, 'overloaded');
  let bytes = 0;
  for await (const piece of alice.user) if ((bytes += (piece as Buffer).length) === 4 * MIB) return;
  assert.fail(`alice gets ${bytes} bytes`);
});
