import type { Duplex, Readable } from 'node:stream';
import type { Client, Connection } from 'ssh2';

/** The windows of sixteen channels of OpenSSH. */
const MOST_UNSENT_BYTES = 32 * 1_048_576;
/** Of one channel: twice its window and its buffer. */
const MOST_UNREAD_BYTES = 8 * 1_048_576;
const LOOK_MS = 250;

/** What ssh2 keeps to itself, as of 1.17. */
interface Queues {
  /** Packets that wait for the end of an exchange of keys. */
  readonly _protocol: { readonly _queue?: readonly Buffer[] };
  readonly _chanMgr: { readonly _channels: Record<number, Channel | undefined> };
}

interface Channel {
  readonly readableLength?: number;
  readonly stderr?: Partial<Readable>;
  /** Of a client's session. */
  readonly _channel?: Channel;
}

/** Ends the connection of a peer for which too much waits. ssh2 sends whatever the peer's window allows, and takes bytes beyond its own. */
export function limitBacklog(peer: Client | Connection, stream: Duplex): void {
  const timer = setInterval(() => {
    if (stream.destroyed) return clearInterval(timer);
    const { _protocol: protocol, _chanMgr: channels } = peer as unknown as Queues;
    const unsentBytes = (protocol._queue ?? []).reduce((total, { length }) => total + length, stream.writableLength);
    if (unsentBytes > MOST_UNSENT_BYTES || Object.values(channels._channels).some(isOverrun)) stream.destroy();
  }, LOOK_MS).unref();
}

function isOverrun(channel: Channel | undefined): boolean {
  const { readableLength = 0, stderr } = channel?._channel ?? channel ?? {};
  return Math.max(readableLength, stderr?.readableLength ?? 0) > MOST_UNREAD_BYTES;
}
