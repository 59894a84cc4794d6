import { createSocket } from 'node:dgram';
import type { RemoteInfo, Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import type { DatagramEndpoint } from './datagram-endpoint.ts';
import { UdpFlowTable } from './flows.ts';

/** Kernel buffer for datagrams that arrive while the process is busy. Linux caps it at `net.core.rmem_max`. */
const RECEIVE_BUFFER_BYTES = 1_048_576;

type Open = (from: RemoteInfo, flow: DatagramEndpoint) => void;

/** Creates an unbound UDP socket of the same address family as `host`. */
export function createUdpSocket(host: string): Socket {
  return createSocket({ type: isIPv6(host) ? 'udp6' : 'udp4', recvBufferSize: RECEIVE_BUFFER_BYTES });
}

/** A UDP listener. Each remote address gets its own flow and receives only that flow's replies. */
export class DatagramPort {
  readonly port: number;
  /** Datagrams received so far. */
  received = 0;
  readonly #socket: Socket;
  readonly #flows = new UdpFlowTable();

  private constructor(socket: Socket, open: Open, sourceOf: (address: string) => string) {
    this.#socket = socket;
    this.port = socket.address().port;
    socket.on('message', (datagram, from) => {
      this.received += 1;
      // Source port 0 cannot be replied to, and Node throws on the attempt.
      if (from.port === 0) return;
      const answer = (sent: Buffer): void => socket.send(sent, from.port, from.address, () => undefined);
      this.#flows.receive(`${sourceOf(from.address)} ${from.address} ${from.port}`, datagram, answer, (flow) =>
        open(from, flow),
      );
    });
    // Ignore send errors, since UDP delivery is best effort.
    socket.on('error', () => undefined);
  }

  /** Binds the port, or rejects with the system error. `sourceOf` maps an address to its key for the flow limit. */
  static async listen(
    host: string,
    port: number,
    open: Open,
    sourceOf = (address: string): string => address,
  ): Promise<DatagramPort> {
    const socket = createUdpSocket(host);
    try {
      socket.bind(port, host);
      await once(socket, 'listening');
    } catch (error) {
      socket.close();
      throw error;
    }
    return new DatagramPort(socket, open, sourceOf);
  }

  /** Ends every flow after the datagrams that it has queued. */
  finish(): void {
    this.#flows.finish();
  }

  close(): void {
    this.#flows.close();
    this.#socket.close();
  }
}
