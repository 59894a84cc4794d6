/**
 * TLS session resumption. OpenSSL verifies no certificate in a resumed handshake, so a session may be resumed only
 * while verifying it again would give the same result: neither end has changed its certificate or its trusted roots,
 * and nothing in the chain has expired. Callers check revocation on the SessionPeer, as they do after a full handshake.
 */
import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, PeerCertificate } from 'node:tls';
import { pemToDer } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';

/** Longest time for which a peer can connect without proving again that it has its private key. */
export const TLS_SESSION_LIFETIME_MS = 3_600_000;
/** A client keeps one session for each server name. */
const MAX_SESSIONS = 256;
/** A larger session's ticket might not fit in a ClientHello that a root proxy accepts. */
const MAX_SESSION_BYTES = 8_192;

/** The wall-clock period in which certificate chains that were verified remain valid. */
export class VerifiedPeriod {
  readonly #since = Date.now();
  #until = Number.POSITIVE_INFINITY;

  constructor(material: TlsMaterial) {
    for (const notAfterMs of listRootExpiries(material)) this.endBy(notAfterMs);
  }

  /** Whether a resumed handshake may complete. A clock that was set back also ends the period. */
  get isValid(): boolean {
    const now = Date.now();
    return this.#since <= now && now < this.#until;
  }

  /** Whether a resumed handshake may begin. */
  get isResumable(): boolean {
    return this.isValid && Date.now() < this.#since + TLS_SESSION_LIFETIME_MS;
  }

  /** Takes a certificate's expiry into account. One that had expired at the start cannot be part of a verified chain. */
  endBy(notAfterMs: number): void {
    if (notAfterMs >= this.#since) this.#until = Math.min(this.#until, notAfterMs);
  }
}

const rootExpiries = new WeakMap<TlsMaterial, readonly number[]>();

function listRootExpiries(material: TlsMaterial): readonly number[] {
  const expiries = rootExpiries.get(material) ?? pemToDer(material.ca).flatMap(readExpiry);
  rootExpiries.set(material, expiries);
  return expiries;
}

function readExpiry(der: Buffer): number[] {
  try {
    return [new X509Certificate(der).validToDate.getTime()];
  } catch {
    // OpenSSL does not trust a root that it cannot parse.
    return [];
  }
}

/** What a client needs to resume a session. */
export interface TlsClientSession {
  readonly state: Buffer;
  /** The server's certificate in DER. Node does not return it for a resumed session. */
  readonly certificate: Buffer;
  readonly period: VerifiedPeriod;
}

/** Sessions by server name. They exist only in memory, and are dropped together with the credentials. */
const clientSessions = new WeakMap<TlsMaterial, Map<string, TlsClientSession>>();

export function findClientSession(material: TlsMaterial, serverName: string): TlsClientSession | undefined {
  const session = clientSessions.get(material)?.get(serverName);
  return session?.period.isResumable === true ? session : undefined;
}

export function saveClientSession(material: TlsMaterial, serverName: string, session: TlsClientSession): void {
  const sessions = clientSessions.get(material) ?? new Map<string, TlsClientSession>();
  clientSessions.set(material, sessions);
  sessions.delete(serverName);
  if (session.state.length <= MAX_SESSION_BYTES) sessions.set(serverName, session);
  const [oldest] = sessions.keys();
  if (oldest !== undefined && sessions.size > MAX_SESSIONS) sessions.delete(oldest);
}

type ChainLink = PeerCertificate & Partial<Pick<DetailedPeerCertificate, 'issuerCertificate'>>;

/** Ends the period when the first certificate in a server's chain expires. */
export function endWithServerChain(period: VerifiedPeriod, certificate: ChainLink): void {
  // A root is its own issuer. The iterator also visits the links that are added.
  const chain = new Set([certificate]);
  for (const link of chain) {
    period.endBy(Date.parse(link.valid_to));
    if (link.issuerCertificate !== undefined) chain.add(link.issuerCertificate);
  }
}

/** Ends the period when the first issuer in a client's chain expires, because a ticket holds only the client's own certificate. */
export function endWithClientIssuers(period: VerifiedPeriod, certificate: X509Certificate | undefined): void {
  for (let link = certificate?.issuerCertificate; link !== undefined; link = link.issuerCertificate)
    period.endBy(link.validToDate.getTime());
}
