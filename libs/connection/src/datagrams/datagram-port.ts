import { createSocket } from 'node:dgram';
import type { RemoteInfo, Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import type { DatagramSide } from './datagram-side.ts';
import { Flows } from './flows.ts';

/** Datagrams wait there while the process does something else. Linux gives at most `net.core.rmem_max`. */
const RECEIVE_BUFFER_BYTES = 1_048_576;

type Open = (from: RemoteInfo, flow: DatagramSide) => void;

/** A UDP socket, not bound yet, for addresses of the same family. */
export function udpSocket(host: string): Socket {
  return createSocket({ type: isIPv6(host) ? 'udp6' : 'udp4', recvBufferSize: RECEIVE_BUFFER_BYTES });
}

/** A UDP port of this machine. Each far address that sends to it has a flow of its own, and gets the answers of that flow alone. */
export class DatagramPort {
  readonly port: number;
  /** Datagrams received so far. */
  received = 0;
  readonly #socket: Socket;
  readonly #flows = new Flows();

  private constructor(socket: Socket, open: Open, sourceOf: (address: string) => string) {
    this.#socket = socket;
    this.port = socket.address().port;
    socket.on('message', (datagram, from) => {
      this.received += 1;
      // No answer can go there, and Node throws at the attempt.
      if (from.port === 0) return;
      const answer = (sent: Buffer): void => socket.send(sent, from.port, from.address, () => undefined);
      this.#flows.receive(`${sourceOf(from.address)} ${from.address} ${from.port}`, datagram, answer, (flow) =>
        open(from, flow),
      );
    });
    // Of a datagram that could not be sent: UDP promises nothing.
    socket.on('error', () => undefined);
  }

  /** Rejects with the system's error. @param sourceOf What flows are counted by. Default: their address. */
  static async listen(
    host: string,
    port: number,
    open: Open,
    sourceOf = (address: string): string => address,
  ): Promise<DatagramPort> {
    const socket = udpSocket(host);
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
