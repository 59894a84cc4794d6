import type { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { readUriSans } from '@xylem/pki';

/** The peer of a connection, as identified by its verified certificate. There is one object per connection. */
export interface StreamPeer {
  /** Peer address (host:port), from the socket or as reported by a load balancer or relaying root proxy. */
  readonly address: string;
  /**
   * URI SANs of the verified client certificate, or an empty list if there is none. A valid identity has exactly one
   * (see @xylem/pki).
   */
  readonly uris: readonly string[];
  /** Expiry of the peer certificate in Unix milliseconds, or undefined without a verified certificate. */
  readonly notAfterMs: number | undefined;
  /** Start of the certificate's validity in Unix milliseconds. */
  readonly notBeforeMs: number | undefined;
  /** The peer certificate in DER, or undefined without a verified certificate. */
  readonly certificate: Uint8Array | undefined;
  /**
   * Registers a listener that is called once, with the reason, shortly before this process closes the session, so that
   * final messages can be sent. If the session is already closing, the listener is called immediately. Returns a
   * function that removes the listener.
   */
  onEnding(listener: (detail: string) => void): () => void;
}

/** Why a peer is rejected: a message for people, and a reason code for programs. */
export interface PeerRefusal {
  readonly detail: string;
  readonly reason?: string;
}

/** The peer of one TLS connection. No fields are taken from a certificate that failed verification. */
export class SessionPeer implements StreamPeer {
  readonly address: string;
  readonly uris: readonly string[];
  /** Why all calls from this peer are rejected, or undefined if they are allowed. */
  refusal: PeerRefusal | undefined;
  readonly #socket: TLSSocket | undefined;
  readonly #listeners = new Set<(detail: string) => void>();
  readonly notAfterMs: number | undefined;
  readonly notBeforeMs: number | undefined;
  /** Certificate expiry on the performance.now() clock, or undefined without a certificate. */
  readonly validUntil: number | undefined;
  #certificate: Uint8Array | undefined;
  #ending: string | undefined;

  /**
   * @param socket A socket that has completed its handshake.
   * @param presented The peer's certificate. A client that resumed a session must supply the one from the full handshake.
   */
  constructor(
    socket: TLSSocket | undefined,
    address: string,
    presented: X509Certificate | undefined = socket?.getPeerX509Certificate(),
    isClient = false,
  ) {
    this.address = address;
    this.#socket = socket;
    const certificate = socket?.authorized === true ? presented : undefined;
    this.uris = certificate === undefined ? [] : readUriSans(certificate);
    if (certificate === undefined) return;
    // A resumed client socket does not return the certificate.
    if (isClient || socket?.isSessionReused() === true) this.#certificate = certificate.raw;
    this.notAfterMs = certificate.validToDate.getTime();
    this.notBeforeMs = certificate.validFromDate.getTime();
    // Cap the remaining time at the certificate's lifetime, in case the wall clock is wrong.
    const remainingMs = Math.min(this.notAfterMs - Date.now(), this.notAfterMs - this.notBeforeMs);
    this.validUntil = performance.now() + remainingMs;
  }

  get certificate(): Uint8Array | undefined {
    // Cache the certificate, because a closed socket does not return it.
    if (this.notAfterMs !== undefined) this.#certificate ??= this.#socket?.getPeerX509Certificate()?.raw;
    return this.#certificate;
  }

  get ending(): string | undefined {
    return this.#ending;
  }

  onEnding(listener: (detail: string) => void): () => void {
    if (this.#ending !== undefined) listener(this.#ending);
    else this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Notifies the `onEnding` listeners. Only the first call has an effect. */
  announce(ending: string): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    const listeners = [...this.#listeners];
    this.#listeners.clear();
    for (const listener of listeners) listener(ending);
  }
}

/** Placeholder for the peer of a connection that has already closed. */
export const UNKNOWN_PEER = new SessionPeer(undefined, 'unknown');
