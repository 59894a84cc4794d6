import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';
import { parseHostPort } from '@xylem/net';

interface CountingRelay {
  readonly address: string;
  /** Stops listening. Open connections end with their client. */
  close(): void;
}

/** Relays TCP connections from a loopback port to `target`, and calls `onConnection` for each. */
export async function startCountingRelay(target: string, onConnection: () => void): Promise<CountingRelay> {
  const to = parseHostPort(target);
  assert.ok(to, `${target} is not host:port`);
  const server = createServer((client) => {
    onConnection();
    const upstream = connect(to);
    client.once('close', () => upstream.destroy());
    pipeline(client, upstream, client, () => undefined);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, close: () => void server.close() };
}
