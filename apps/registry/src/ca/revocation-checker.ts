import { REVOCATIONS_PREFIX, Revocations, decodeRevocation, BACKDATE_MS, parseIdentity } from '@xylem/trust/pki';
import type { GrpcServer } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { nameOf } from './enrolments.ts';
import type { Mirror } from '../state/mirror.ts';

/** What is revoked, and its effect on who is connected to this registry: cut at once, and refused from then on. */
export class Revoked {
  readonly #revocations = new Revocations();
  readonly #mirror: Mirror;
  readonly #domain: string;
  /** Counts lists, so that a restored store, whose revisions go back, is believed. */
  #lists = 0n;
  #server: Pick<GrpcServer, 'cut'> | undefined;

  constructor(mirror: Mirror, domain: string) {
    this.#mirror = mirror;
    this.#domain = domain;
    mirror.onChange(() => this.#changed());
  }

  /** Whose sessions are to be cut. */
  attach(server: Pick<GrpcServer, 'cut'>): void {
    this.#server = server;
  }

  /** Why nothing is served to this peer; undefined when it is. */
  refusal(identity: string, { notBeforeMs }: StreamPeer): string | undefined {
    return this.refusalOf(identity, (notBeforeMs ?? 0) + BACKDATE_MS);
  }

  /** The same for credentials that were issued at this moment, wherever they were shown. */
  refusalOf(identity: string, issuedAtMs: number): string | undefined {
    const record = this.#revocations.find(identity, issuedAtMs);
    return record === undefined ? undefined : 'its certificate was revoked';
  }

  #changed(): void {
    this.#lists += 1n;
    const records = this.#mirror.under(REVOCATIONS_PREFIX).flatMap((text) => decodeRevocation(text) ?? []);
    if (this.#revocations.replace(this.#lists, records).length > 0) {
      this.#server?.cut((peer) => this.#isRevoked(peer), 'revoked');
    }
  }

  #isRevoked(peer: StreamPeer): boolean {
    const parsed = parseIdentity(peer.uris, this.#domain);
    return parsed.kind !== 'problem' && this.refusal(nameOf(parsed, this.#domain), peer) !== undefined;
  }
}
