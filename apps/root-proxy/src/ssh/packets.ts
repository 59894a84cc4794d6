import type { Client, CompressionAlgorithm, Connection } from 'ssh2';

/** With compression, ssh2 throws at each packet for a peer that has gone. */
export const NO_COMPRESSION: CompressionAlgorithm[] = ['none'];

/** Clients and servers take 16 KiB or more; those of small devices a few hundred bytes. */
const LEAST_PACKET_BYTES = 256;

type Handler = (protocol: unknown, channel: { readonly packetSize: number }) => void;

/** What ssh2 keeps to itself, as of 1.17. */
interface Protocol {
  readonly _handlers: Record<'CHANNEL_OPEN' | 'CHANNEL_OPEN_CONFIRMATION', Handler>;
}

/**
 * Ends the connection of a peer that asks for tiny packets. For packets of no bytes ssh2 writes without end, and the process stands still.
 *
 * @param peer A client has begun to connect.
 */
export function refuseTinyPackets(peer: Client | Connection): void {
  const { _handlers: handlers } = Reflect.get(peer, '_protocol') as Protocol;
  for (const message of ['CHANNEL_OPEN', 'CHANNEL_OPEN_CONFIRMATION'] as const) {
    const handle = handlers[message];
    handlers[message] = (protocol, channel) => {
      if (channel.packetSize < LEAST_PACKET_BYTES) peer.end();
      else handle(protocol, channel);
    };
  }
}
