/** The mutual TLS 1.3 session of a sealed lane. Both endpoints dial the root proxy; the agent acts as the TLS server. */
import type { Socket } from 'node:net';
import { connect } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { openTls, openWithGreeting } from '@xylem/net';
import type { TlsDialOptions } from '@xylem/net';
import { describeIdentity } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { readSiteProof } from '@xylem/pki/signers';
import type { SshSignature } from '@xylem/pki/signers';
import type { VerifiedCertificateCache } from '@xylem/pki/statements';
import { Lane } from '../lane.ts';
import { getClientContext } from '../mutual-tls.ts';
import type { TlsServer } from '../mutual-tls.ts';
import type { SessionPeer } from '../session-peer.ts';
import { SessionOffer, VerifiedPeriod } from '../tls-sessions.ts';
import { buildTicketHello, ticketProtocols } from './ticket.ts';

/**
 * A TLS session ticket of at most this size is only a session ID, and cannot be resumed. Older agents send such
 * tickets.
 */
const SESSION_ID_BYTES = 32;

export interface SealedDialOptions extends TlsDialOptions {
  /** The TLS server name that routes the connection to the root proxy that issued the ticket. */
  readonly serverName: string;
  readonly ticket: string;
}

export interface SealedClientOptions extends SealedDialOptions {
  readonly tls: TlsSource;
  /**
   * Verifies the agent's certificate against the trust domain. Agent certificates are valid only for client
   * authentication, so that is the usage that is checked.
   */
  readonly certificates: VerifiedCertificateCache;
  /** The leaf cluster that the agent must belong to. */
  readonly leaf: string;
  /** The agent's name according to the root proxy. It is not trusted, and only selects the TLS session to resume. */
  readonly agent?: string | undefined;
  /** The site's proof from the grant of the lane, if it had one. */
  readonly siteProof?: string | undefined;
}

export interface SealedLane {
  readonly lane: Lane;
  readonly agent: string;
  /** The signature that vouches for the agent's certificate. The caller must check that its key is the site's. */
  readonly proof: SshSignature | undefined;
}

/** The other endpoint of a sealed lane is not an agent of the requested leaf cluster. */
export class WrongSealedPeerError extends Error {}

/** The proof is not for the agent's certificate. An honest agent causes this if it renews just after the grant. */
export class InvalidSiteProofError extends WrongSealedPeerError {}

/**
 * The agent declined a short handshake, as it does once it has renewed its certificate or restarted. The ticket is
 * spent, so the caller must ask for another. The next handshake is a full one.
 */
export class SessionDeclinedError extends Error {}

/** Opens the client's end of a sealed lane. After any error but a WrongSealedPeerError, a new ticket may succeed. */
export async function openSealedLane(options: SealedClientOptions): Promise<SealedLane> {
  const { serverName, ticket, certificates, leaf, siteProof } = options;
  const material = options.tls.current();
  const offer = new SessionOffer(material, `${leaf}/${options.agent}`, true);
  const startTls = (tcp: Socket): TLSSocket =>
    connect({
      secureContext: getClientContext(material, offer),
      socket: tcp,
      session: offer.session?.state,
      servername: serverName,
      ALPNProtocols: ticketProtocols(ticket),
      // OpenSSL's own verification would reject an agent's certificate, which has no server usage or DNS name. The
      // handshake still proves that the agent holds the private key, and the certificate is verified below, before any
      // data is sent.
      rejectUnauthorized: false,
    });
  const presented = (socket: TLSSocket): Buffer | undefined =>
    socket.isSessionReused() ? offer.session?.certificate : socket.getPeerX509Certificate()?.raw;
  const verify = (socket: TLSSocket) => certificates.verify(presented(socket), material.ca, Date.now());
  const wrongPeer = (found: ReturnType<typeof verify>): WrongSealedPeerError => {
    const who =
      found.kind === 'problem'
        ? `its certificate is invalid (${found.detail})`
        : `it is ${describeIdentity(found.identity)}`;
    return new WrongSealedPeerError(`the other end of the sealed lane is not an agent of site ${leaf}: ${who}`);
  };
  // An invalid certificate may come from a middlebox, so fail only this attempt and allow the WebSocket fallback.
  let invalid: WrongSealedPeerError | undefined;
  const rejectInvalid = (socket: TLSSocket): void => {
    const found = verify(socket);
    if (found.kind !== 'problem') return;
    invalid = wrongPeer(found);
    throw invalid;
  };
  const socket = await openTls(
    { ...options, isSingleUse: true, usesKnownAddress: true },
    startTls,
    rejectInvalid,
  ).catch((error: unknown) => {
    throw invalid ?? error;
  });
  const certificate = presented(socket);
  const verified = certificates.verify(certificate, material.ca, Date.now());
  if (verified.kind !== 'verified' || verified.identity.kind !== 'agent' || verified.identity.leaf !== leaf) {
    socket.destroy();
    throw wrongPeer(verified);
  }
  if (!offer.settle(socket)) throw new SessionDeclinedError('the agent declined to resume the TLS session');
  const proof = siteProof === undefined ? undefined : readSiteProof(siteProof, leaf, certificate ?? Buffer.alloc(0));
  if (typeof proof === 'string') {
    socket.destroy();
    throw new InvalidSiteProofError(`the proof of site ${leaf} is not valid for the other end of the lane (${proof})`);
  }
  if (!socket.isSessionReused() && certificate !== undefined) {
    const period = new VerifiedPeriod(material);
    period.endBy(verified.notAfterMs);
    socket.once('session', (state: Buffer) => {
      if ((socket.getTLSTicket()?.length ?? 0) > SESSION_ID_BYTES)
        offer.replace({ state, certificate, period, acceptedAt: Date.now() });
    });
  }
  return { lane: new Lane(socket), agent: verified.identity.agent, proof };
}

/** Opens the agent's end of a sealed lane. The caller must verify the peer's identity. */
export async function acceptSealedLane(
  options: SealedDialOptions,
  server: TlsServer,
): Promise<{ lane: Lane; peer: SessionPeer }> {
  const tcp = await openWithGreeting(
    { ...options, usesKnownAddress: true },
    buildTicketHello(options.serverName, options.ticket),
  );
  const { socket, peer } = await server.accept(tcp, options.serverName);
  return { lane: new Lane(socket), peer };
}
