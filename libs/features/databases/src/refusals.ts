/** Encodes the refusal of a connection that never reached an engine. It loads no driver. */
import { encodeMysqlError } from './mysql/error-packet.ts';
import { encodePostgresRefusal } from './postgres/refusal.ts';
import type { DatabaseError, DatabaseProtocol } from './types.ts';

/** Returns the answer to PostgreSQL's startup message, or the packet that replaces MySQL's greeting. */
export function encodeRefusal(protocol: DatabaseProtocol, reason: DatabaseError['reason'], message: string): Buffer {
  return protocol === 'postgres'
    ? encodePostgresRefusal(reason, message)
    : encodeMysqlError(reason, `xylem: ${message}`);
}
