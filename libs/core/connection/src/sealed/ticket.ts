/**
 * A ticket authorizes one TCP connection to join a sealed lane. The ticket is sent in the ClientHello as an ALPN name,
 * together with a server name that selects the issuing root proxy. Load balancers therefore
 * route the connection like any other lane.
 */
import { randomBytes } from 'node:crypto';
import { LANE_PROTOCOL } from '../mutual-tls.ts';

const PREFIX = 'xylem-ticket/';
const TICKET = /^[0-9a-f]{32}$/;
/** How long a ticket is valid. The same duration is the timeout of the TLS handshake that follows. */
export const TICKET_TTL_MS = 10_000;

export function createTicket(): string {
  return randomBytes(16).toString('hex');
}

export function isTicket(text: string): boolean {
  return TICKET.test(text);
}

/** Returns the ALPN names that present a ticket. */
export function ticketProtocols(ticket: string): string[] {
  return [LANE_PROTOCOL, `${PREFIX}${ticket}`];
}

/** Returns the ticket among a ClientHello's ALPN names, if there is one. */
export function findTicket(protocols: readonly string[]): string | undefined {
  return protocols.find((name) => name.startsWith(PREFIX))?.slice(PREFIX.length);
}

/**
 * Builds the ClientHello (RFC 8446, 4.1.2) with which an agent presents its ticket. The root proxy discards it: in the
 * TLS session that follows, the agent is the server.
 */
export function buildTicketHello(serverName: string, ticket: string): Buffer {
  const names = ticketProtocols(ticket).map((name) => vector(1, Buffer.from(name)));
  const extensions = [
    extension(0, vector(2, Buffer.of(0), vector(2, Buffer.from(serverName)))),
    extension(16, vector(2, ...names)),
    extension(43, vector(1, Buffer.of(3, 4))),
  ];
  const [sessionId, ciphers, compression] = [vector(1), vector(2, Buffer.of(0x13, 1)), vector(1, Buffer.of(0))];
  const hello = vector(3, Buffer.of(3, 3), randomBytes(32), sessionId, ciphers, compression, vector(2, ...extensions));
  return Buffer.concat([Buffer.of(0x16, 3, 1), vector(2, Buffer.of(1), hello)]);
}

function extension(type: number, body: Buffer): Buffer {
  return Buffer.concat([Buffer.of(0, type), vector(2, body)]);
}

/** Prefixes the parts with their total length. */
function vector(lengthBytes: number, ...parts: readonly Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(lengthBytes), ...parts]);
  bytes.writeUIntBE(bytes.length - lengthBytes, 0, lengthBytes);
  return bytes;
}
