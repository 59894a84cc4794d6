import type { TLSSocket } from 'node:tls';
import { urisOf } from '@xylem/trust/pki';

/** The other end of a connection, from the verified certificate only. One object per connection. */
export interface StreamPeer {
  /** host:port as the socket saw it, or as a balancer or a relaying root proxy told it. */
  readonly address: string;
  /** URI SANs of the verified client certificate; empty without one. Identity is exactly one of them (see @xylem/trust). */
  readonly uris: readonly string[];
  /** End of the certificate that the peer showed in the handshake: milliseconds since 1970. undefined without a verified one. */
  readonly notAfterMs: number | undefined;
  /** Its beginning. */
  readonly notBeforeMs: number | undefined;
  /** That certificate, DER; undefined without a verified one. */
  readonly certificate: Uint8Array | undefined;
  /**
   * Calls back once when this end is about to end the session; last messages have `LifetimeOptions.lastWordsMs` to leave.
   * At once when that has happened already. Returns the way to stop.
   *
   * @param listener Told the reason, one line for a person.
   */
  onEnding(listener: (detail: string) => void): () => void;
}

/** The far end of one connection. All or nothing: a certificate that was not verified says nothing. */
export class SessionPeer implements StreamPeer {
  readonly address: string;
  readonly uris: readonly string[];
  /** Why no call of this peer is served; undefined when they are. */
  refusal: string | undefined;
  readonly #socket: TLSSocket | undefined;
  readonly #listeners = new Set<(detail: string) => void>();
  readonly notAfterMs: number | undefined;
  readonly notBeforeMs: number | undefined;
  /** When the certificate ends, on the clock of performance.now(); undefined without one. */
  readonly validUntil: number | undefined;
  #certificate: Uint8Array | undefined;
  #ending: string | undefined;

  /** @param socket Its handshake is done. */
  constructor(socket: TLSSocket | undefined, address: string) {
    this.address = address;
    this.#socket = socket;
    const certificate = this.#socket?.authorized === true ? this.#socket.getPeerX509Certificate() : undefined;
    this.uris = certificate === undefined ? [] : urisOf(certificate);
    if (certificate === undefined) return;
    this.notAfterMs = certificate.validToDate.getTime();
    this.notBeforeMs = certificate.validFromDate.getTime();
    // A wall clock that is wrong now cannot give more than the certificate's whole life.
    const remainingMs = Math.min(this.notAfterMs - Date.now(), this.notAfterMs - this.notBeforeMs);
    this.validUntil = performance.now() + remainingMs;
  }

  get certificate(): Uint8Array | undefined {
    // A socket that is gone tells nothing any more.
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

  /** Tells everybody once. */
  announce(ending: string): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    const listeners = [...this.#listeners];
    this.#listeners.clear();
    for (const listener of listeners) listener(ending);
  }
}

/** Of a connection that is gone. */
export const UNKNOWN_PEER = new SessionPeer(undefined, 'unknown');
