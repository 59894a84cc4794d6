/**
 * Tracks message boundaries, so that the CLI can send a database client an error when a root proxy resets the lane. The
 * root proxy itself cannot write to a sealed lane.
 */
import { encodeMysqlError } from './mysql/error-packet.ts';
import { encodePostgresRefusal, SESSION_SQL_STATES } from './postgres/refusal.ts';
import type { DatabaseError, DatabaseProtocol } from './types.ts';

const HEADER_BYTES = { postgres: 5, mysql: 4 } as const;
/** A MySQL packet of this length continues in the next one. */
const MYSQL_FULL_PACKET = 0xff_ff_ff;

/** Tracks where each message from the agent ends. It must see the session from its first byte. */
export class ReplyBoundaries {
  readonly #protocol: DatabaseProtocol;
  readonly #header: Buffer;
  #headerBytes = 0;
  #bodyBytes = 0;
  #continues = false;

  constructor(protocol: DatabaseProtocol) {
    this.#protocol = protocol;
    this.#header = Buffer.alloc(HEADER_BYTES[protocol]);
  }

  push(piece: Buffer): void {
    const [header, isMysql] = [this.#header, this.#protocol === 'mysql'];
    let at = this.#bodyBytes;
    while (at < piece.length) {
      header[this.#headerBytes++] = piece[at++] ?? 0;
      if (this.#headerBytes < header.length) continue;
      this.#headerBytes = 0;
      const length = isMysql ? header.readUIntLE(0, 3) : Math.max(0, header.readUInt32BE(1) - 4);
      this.#continues = isMysql && length === MYSQL_FULL_PACKET;
      at += length;
    }
    this.#bodyBytes = at - piece.length;
  }

  /**
   * Encodes a final error for the client. Returns undefined in the middle of a message, where the client would read the
   * error as data.
   */
  encodeError(reason: DatabaseError['reason'], message: string): Buffer | undefined {
    if (this.#headerBytes + this.#bodyBytes > 0 || this.#continues) return undefined;
    // In MySQL, sequence number 1 answers the command that is running, or else the next one.
    return this.#protocol === 'mysql'
      ? encodeMysqlError(reason, `xylem: ${message}`, 1)
      : encodePostgresRefusal(reason, message, SESSION_SQL_STATES[reason]);
  }
}
