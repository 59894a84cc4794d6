/**
 * Reads ciphertext in large chunks during bulk transfers. Node's TLS layer reads 16 KiB and 64 KiB in turn, and if it
 * was handed a ClientHello that had already been read, 16 KiB and the size of that ClientHello. The resulting system
 * calls cost more than decryption, and Node has no setting for the size.
 *
 * After a full TLS record, this file therefore reads the socket's descriptor itself and passes the bytes to the TLS
 * layer in the way that Node passes data that was read before the handshake. Both readers run on one thread and hand
 * over each chunk immediately, so the order of the bytes is preserved.
 */
import { readSync } from 'node:fs';
import type { Socket } from 'node:net';
import { TLS_RECORD_BYTES } from '../websocket/stream.ts';
import { getTlsHandle } from './handles.ts';

const READ_AHEAD_BYTES = 262_144;
/** Maximum number of reads per socket and event loop tick, so that one transfer does not delay the others. */
const MAX_READS_PER_TICK = 8;

let ciphertext: Buffer | undefined;

/**
 * Suitable only for lanes. The kernel reports a reset once, so after a read here has consumed it, Node sees a clean
 * close. A lane treats both alike.
 */
export class TlsReadAhead {
  readonly #socket: Socket;
  /** Plaintext bytes to be delivered before the next attempt. An attempt that finds no data is expensive. */
  #bytesUntilRead = 4 * TLS_RECORD_BYTES;
  #readsInTick = 0;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Call this after delivering each record. */
  delivered(bytes: number): void {
    this.#bytesUntilRead -= bytes;
    if (this.#bytesUntilRead > 0 || bytes < TLS_RECORD_BYTES || this.#readsInTick === MAX_READS_PER_TICK) return;
    const socket = this.#socket;
    if (socket.isPaused() || socket.readableLength > 0 || socket.destroyed) return;
    const handle = getTlsHandle(socket);
    // For TLS inside TLS, the descriptor would yield the bytes of the outer session. Windows exposes no descriptor.
    if (handle?._parent?.constructor.name !== 'TCP') return;
    const descriptor = handle._parent.fd ?? -1;
    if (descriptor < 0) return;
    this.#bytesUntilRead = READ_AHEAD_BYTES - TLS_RECORD_BYTES;
    if (this.#readsInTick === 0) setImmediate(() => (this.#readsInTick = 0));
    this.#readsInTick += 1;
    ciphertext ??= Buffer.allocUnsafeSlow(READ_AHEAD_BYTES);
    const length = readAvailable(descriptor, ciphertext);
    if (length > 0) handle.receive(ciphertext.subarray(0, length));
  }
}

/** Returns 0 if there is no data or the socket has failed. Node's own next read then sees the end of the stream. */
function readAvailable(descriptor: number, buffer: Buffer): number {
  try {
    return readSync(descriptor, buffer, 0, buffer.length, null);
  } catch {
    return 0;
  }
}
