import { createSocket } from 'node:dgram';
import type { RemoteInfo, Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import { canonicalIp, isWildcardHost, listInterfaceAddresses } from '@xylem/net';
import type { DatagramEndpoint } from './datagram-endpoint.ts';
import { UdpFlowTable } from './flows.ts';

/** Kernel buffer for datagrams that arrive while the process is busy. Linux caps it at `net.core.rmem_max`. */
const RECEIVE_BUFFER_BYTES = 1_048_576;
/** Minimum interval between two scans of the local addresses. */
const RESCAN_MS = 1_000;

type Open = (from: RemoteInfo, flow: DatagramEndpoint) => void;

/**
 * Creates an unbound UDP socket of the same address family as `host`.
 *
 * @param reusePort Lets sockets of the same operating system user share the port. SO_REUSEADDR would let every user do
 * so.
 */
export function createUdpSocket(host: string, reusePort = false): Socket {
  return createSocket({ type: isIPv6(host) ? 'udp6' : 'udp4', recvBufferSize: RECEIVE_BUFFER_BYTES, reusePort });
}

/**
 * A UDP listener. Each remote address gets its own flow and receives only that flow's replies.
 *
 * Clients accept a reply only if it comes from the address that they sent to, but Node does not report a datagram's
 * destination address on a wildcard socket. On Linux, a wildcard listener therefore also binds one socket for each
 * local address.
 */
export class DatagramPort {
  readonly port: number;
  /** Datagrams received so far. */
  received = 0;
  readonly #host: string;
  readonly #open: Open;
  readonly #sourceOf: (address: string) => string;
  /** Sockets by the address that they are bound to. */
  readonly #sockets = new Map<string, Socket>();
  readonly #flows = new UdpFlowTable();
  #scannedAtMs = -Infinity;

  private constructor(socket: Socket, open: Open, sourceOf: (address: string) => string) {
    ({ address: this.#host, port: this.port } = socket.address());
    this.#open = open;
    this.#sourceOf = sourceOf;
    this.#serve(this.#host, socket);
  }

  /** Binds the port, or rejects with the system error. `sourceOf` maps an address to its key for the flow limit. */
  static async listen(
    host: string,
    port: number,
    open: Open,
    sourceOf = (address: string): string => address,
  ): Promise<DatagramPort> {
    // The first bind is exclusive, so that it fails if any other process uses the port.
    const exclusive = await bind(createUdpSocket(host), host, port).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EAFNOSUPPORT' || !isWildcardHost(host)) throw error;
      return bind(createUdpSocket('0.0.0.0'), '0.0.0.0', port);
    });
    const bound = exclusive.address();
    if (!bindsEachAddress(bound.address)) return new DatagramPort(exclusive, open, sourceOf);
    await once(exclusive.close(), 'close');
    const wildcard = await bind(createUdpSocket(bound.address, true), bound.address, bound.port);
    const listener = new DatagramPort(wildcard, open, sourceOf);
    await listener.#bindLocalAddresses();
    return listener;
  }

  #serve(host: string, socket: Socket): void {
    this.#sockets.set(host, socket);
    socket.on('message', (datagram, remote) => {
      this.received += 1;
      // Source port 0 cannot be replied to, and Node throws on the attempt.
      if (remote.port === 0) return;
      // A datagram on the wildcard socket may have been sent to an address that was added since the last scan.
      if (bindsEachAddress(host)) void this.#bindLocalAddresses();
      const from = { ...remote, address: canonicalIp(remote.address) };
      const answer = (sent: Buffer): void => {
        if (this.#sockets.get(host) === socket) socket.send(sent, remote.port, remote.address, () => undefined);
      };
      this.#flows.receive(
        `${this.#sourceOf(from.address)} ${from.address} ${from.port} ${host}`,
        datagram,
        answer,
        (flow) => this.#open(from, flow),
      );
    });
    // Ignore send errors, since UDP delivery is best effort.
    socket.on('error', () => undefined);
  }

  /** Binds a socket to each new local address, and closes the sockets of addresses that have been removed. */
  async #bindLocalAddresses(): Promise<void> {
    if (performance.now() - this.#scannedAtMs < RESCAN_MS) return;
    this.#scannedAtMs = performance.now();
    const hosts = localAddresses().filter((host) => isIPv6(this.#host) || !isIPv6(host));
    for (const host of this.#sockets.keys()) if (host !== this.#host && !hosts.includes(host)) this.#drop(host);
    const added = [...new Set(hosts)].filter((host) => !this.#sockets.has(host));
    await Promise.all(
      added.map((host) => {
        const socket = createUdpSocket(host, true);
        this.#serve(host, socket);
        socket.bind(this.port, host);
        // An IPv6 address cannot be bound during duplicate address detection. A later scan tries it again.
        return once(socket, 'listening').catch(() => this.#drop(host));
      }),
    );
  }

  #drop(host: string): void {
    this.#sockets.get(host)?.close();
    this.#sockets.delete(host);
  }

  /** Ends every flow once its queued datagrams have been delivered. */
  finish(): void {
    this.#flows.finish();
  }

  close(): void {
    this.#flows.close();
    for (const host of this.#sockets.keys()) this.#drop(host);
  }
}

function bindsEachAddress(host: string): boolean {
  return process.platform === 'linux' && (host === '::' || host === '0.0.0.0');
}

async function bind(socket: Socket, host: string, port: number): Promise<Socket> {
  try {
    socket.bind(port, host);
    await once(socket, 'listening');
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

/** Returns this machine's addresses, or none if a sandbox forbids listing them. */
function localAddresses(): readonly string[] {
  const all = listInterfaceAddresses() ?? [];
  return all.map(({ address, name }) => (address.startsWith('fe80:') ? `${address}%${name}` : address));
}
