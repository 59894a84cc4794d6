import { REVOCATIONS_PREFIX, RevocationSet, decodeRevocation, BACKDATE_MS, parseIdentity } from '@xylem/pki';
import type { GrpcServer } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { formatIdentityPath } from './enrolments.ts';
import type { StoreMirror } from '../store/mirror.ts';

/** Tracks revocations, disconnects revoked clients immediately, and rejects their later requests. */
export class RegistryRevocationChecker {
  readonly #revocations = new RevocationSet();
  readonly #mirror: StoreMirror;
  readonly #domain: string;
  /** A local version counter. Store revisions are unsuitable, because they go backwards after a restore. */
  #lists = 0n;
  #server: Pick<GrpcServer, 'terminate'> | undefined;

  constructor(mirror: StoreMirror, domain: string) {
    this.#mirror = mirror;
    this.#domain = domain;
    mirror.onChange(() => this.#changed());
  }

  /** Sets the server whose revoked clients are disconnected. */
  attach(server: Pick<GrpcServer, 'terminate'>): void {
    this.#server = server;
  }

  /** Returns why the peer must be rejected, or undefined if its certificate is not revoked. */
  refusal(identity: string, { notBeforeMs }: StreamPeer): string | undefined {
    return this.checkCredential(identity, (notBeforeMs ?? 0) + BACKDATE_MS);
  }

  /** Like `refusal`, for any credential that was issued at the given time. */
  checkCredential(identity: string, issuedAtMs: number): string | undefined {
    const record = this.#revocations.find(identity, issuedAtMs);
    return record === undefined ? undefined : 'its certificate was revoked';
  }

  #changed(): void {
    this.#lists += 1n;
    const records = this.#mirror.under(REVOCATIONS_PREFIX).flatMap((text) => decodeRevocation(text) ?? []);
    if (this.#revocations.replace(this.#lists, records).length > 0) {
      this.#server?.terminate((peer) => this.#isRevoked(peer), 'revoked');
    }
  }

  #isRevoked(peer: StreamPeer): boolean {
    const parsed = parseIdentity(peer.uris, this.#domain);
    return parsed.kind !== 'problem' && this.refusal(formatIdentityPath(parsed, this.#domain), peer) !== undefined;
  }
}
