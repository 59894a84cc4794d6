/**
 * TLS session resumption. OpenSSL verifies no certificate in a resumed handshake, so a session may be resumed only
 * while verifying the certificates again would give the same result: neither end has changed its certificate or its
 * trusted roots, and nothing in the chain has expired. Callers check revocation on the SessionPeer, as they do after a
 * full handshake.
 */
import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, PeerCertificate, TLSSocket } from 'node:tls';
import { BoundedMap } from '@xylem/base/bounded-map';
import { pemToDer } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';

/** Longest time for which a peer can connect without proving again that it has its private key. */
export const TLS_SESSION_LIFETIME_MS = 3_600_000;
/** For this long after a hybrid key exchange with a server, the client may omit ML-KEM from its handshakes. */
const SHORT_HANDSHAKES_MS = 10_000;
/** A client keeps one session for each server name or agent. */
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

  /**
   * Ends the period no later than a certificate's expiry. Ignores a certificate that had expired before the period
   * began, because it cannot be part of a verified chain.
   */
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

export interface TlsClientSession {
  readonly state: Buffer;
  /** The server's certificate in DER. Node does not return it for a resumed session. */
  readonly certificate: Buffer;
  /** `certificate` in parsed form, cached on first use. */
  parsed?: X509Certificate;
  readonly period: VerifiedPeriod;
  /** When a hybrid key exchange last showed that the server can resume the session. */
  acceptedAt?: number | undefined;
  /**
   * Set once a server has declined the session. It is never cleared, because a load balancer may keep alternating
   * between a server that accepts the session and one that does not.
   */
  wasDeclined?: true;
}

/**
 * A session that one handshake offers. A short handshake runs X25519 alone, which saves 1.1 kB each way. Its keys also
 * depend on the session's secret, and thus on the ML-KEM exchange of the full handshake.
 */
export class SessionOffer {
  readonly session: TlsClientSession | undefined;
  /**
   * Whether to try a short handshake. This requires a recently accepted session, because a declined short handshake
   * wastes a connection.
   */
  readonly isShort: boolean;
  readonly #sessions: BoundedMap<string, TlsClientSession>;
  readonly #name: string;
  readonly #previous: TlsClientSession | undefined;

  constructor(material: TlsMaterial, name: string, mayBeShort: boolean) {
    this.#sessions = clientSessions.get(material) ?? new BoundedMap<string, TlsClientSession>(MAX_SESSIONS);
    clientSessions.set(material, this.#sessions);
    this.#name = name;
    this.#previous = this.#sessions.get(name);
    this.session = this.#previous?.period.isResumable === true ? this.#previous : undefined;
    this.isShort =
      mayBeShort &&
      !this.session?.wasDeclined &&
      Date.now() < (this.session?.acceptedAt ?? -Infinity) + SHORT_HANDSHAKES_MS;
  }

  /** Records the server's answer. If it declined a short handshake, closes the socket and returns false. */
  settle(socket: TLSSocket): boolean {
    if (this.session === undefined) return true;
    if (socket.isSessionReused()) {
      if (!this.isShort) this.session.acceptedAt = Date.now();
      return true;
    }
    this.session.wasDeclined = true;
    if (this.isShort) socket.destroy();
    return !this.isShort;
  }

  /** Saves the session of a full, hybrid handshake, unless a concurrent handshake has already saved one. */
  replace(session: TlsClientSession): void {
    const sessions = this.#sessions;
    if (this.isShort || sessions.get(this.#name) !== this.#previous) return;
    sessions.delete(this.#name);
    if (session.state.length <= MAX_SESSION_BYTES) sessions.set(this.#name, session);
  }
}

/** Sessions by server name or agent. They exist only in memory, and are dropped together with the credentials. */
const clientSessions = new WeakMap<TlsMaterial, BoundedMap<string, TlsClientSession>>();

type ChainLink = PeerCertificate & Partial<Pick<DetailedPeerCertificate, 'issuerCertificate'>>;

/** Ends the period at the earliest expiry of any certificate in a server's chain. */
export function endWithServerChain(period: VerifiedPeriod, certificate: ChainLink): void {
  // A Set's iterator visits entries added during the loop. The root certificate is its own issuer, so it adds no new
  // entry and the loop ends.
  const chain = new Set([certificate]);
  for (const link of chain) {
    period.endBy(Date.parse(link.valid_to));
    if (link.issuerCertificate !== undefined) chain.add(link.issuerCertificate);
  }
}

/**
 * Ends the period at the earliest expiry of any issuer in a client's chain, because a session ticket holds only the
 * client's own certificate.
 */
export function endWithClientIssuers(period: VerifiedPeriod, certificate: X509Certificate | undefined): void {
  for (let link = certificate?.issuerCertificate; link !== undefined; link = link.issuerCertificate)
    period.endBy(link.validToDate.getTime());
}
