import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { DatagramEndpoint, createUdpSocket } from '@xylem/connection';

/** Maximum number of unanswered datagrams that are buffered for resending to the node's next address. */
const MAX_UNANSWERED = 8;

/**
 * Opens a UDP flow to the first usable address of a node. If an ICMP error arrives before the node's first reply, the
 * flow switches to the next address and resends the buffered datagrams. Rejects with the system error if no address has
 * a route.
 *
 * @param describe Turns a socket error into the message that ends the flow.
 */
export async function connectUdpNode(
  hosts: readonly string[],
  port: number,
  describe: (error: unknown) => string,
): Promise<DatagramEndpoint> {
  const remaining = [...hosts];
  let unanswered: Buffer[] = [];
  let socket: Socket | undefined;
  let isClosed = false;
  const onError = (error: unknown): void => {
    if (remaining.length === 0) return side.fail(describe(error));
    socket?.close();
    socket = undefined;
    connectNext().catch(() => side.fail(describe(error)));
  };
  const send = (datagram: Buffer): void => {
    const used = socket;
    // A send can fail with an ICMP error that was caused by an earlier datagram.
    used?.send(datagram, (error: NodeJS.ErrnoException | null) => {
      if (error?.code === 'ECONNREFUSED' && used === socket && remaining.length > 0) onError(error);
    });
  };
  const side = new DatagramEndpoint({
    send: (datagram) => {
      if (remaining.length > 0 || socket === undefined) {
        if (unanswered.length < MAX_UNANSWERED) unanswered.push(Buffer.from(datagram));
      }
      send(datagram);
    },
    closed: () => {
      isClosed = true;
      socket?.close();
      socket = undefined;
    },
  });
  const connectNext = async (): Promise<void> => {
    const host = remaining.shift() ?? '';
    const next = createUdpSocket(host);
    try {
      next.connect(port, host);
      await once(next, 'connect');
    } catch (error) {
      next.close();
      if (remaining.length === 0) throw error;
      return connectNext();
    }
    if (isClosed) return void next.close();
    socket = next.on('error', onError).on('message', (datagram) => {
      remaining.length = 0;
      unanswered = [];
      side.receive(datagram);
    });
    for (const datagram of unanswered) send(datagram);
  };
  await connectNext();
  return side;
}
