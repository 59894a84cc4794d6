/** Encodes errors for PostgreSQL clients. It has no dependencies, so that the CLI can load it cheaply. */
import type { DatabaseError } from '../types.ts';

export const SESSION_SQL_STATES = { denied: '28000', unavailable: '08006', protocol: '08P01' } as const;
/** `pg_isready` takes every answer to a login for a healthy server, except 57P03 (cannot_connect_now). */
const LOGIN_SQL_STATES = { ...SESSION_SQL_STATES, unavailable: '57P03' } as const;

/**
 * Returns a fatal ErrorResponse. libpq shows such an error in reply to the startup message, but not in reply to a
 * request for TLS.
 */
export function encodePostgresRefusal(
  reason: DatabaseError['reason'],
  message: string,
  sqlState: string = LOGIN_SQL_STATES[reason],
): Buffer {
  const encoded = Buffer.from(`E\0\0\0\0SFATAL\0VFATAL\0C${sqlState}\0Mxylem: ${message.replaceAll('\0', ' ')}\0\0`);
  encoded.writeUInt32BE(encoded.length - 1, 1);
  return encoded;
}
