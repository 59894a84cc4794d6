import { toPrintableAscii, escapeUnprintable } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RevocationSet, BACKDATE_MS } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import type { StreamPeer } from '@xylem/connection';
import type { registry as wire } from '@xylem/wire/registry';

export type RevocationSubject = Pick<StreamPeer, 'uris' | 'notBeforeMs' | 'address'>;

/** Why a peer is rejected. `deactivated` means that its user is disabled or was removed, so a new login cannot help. */
export interface RevocationRefusal {
  readonly detail: string;
  readonly reason: 'revoked' | 'deactivated';
}

/** Checks identities against the latest revocation list, which is retained while no registry is reachable. */
export class RevocationChecker {
  readonly #revocations = new RevocationSet();
  readonly #deactivated = new WeakSet<RevocationRecord>();
  readonly #self: string;
  readonly #prefix: string;
  readonly #audit: Pick<AuditLog, 'record'>;

  constructor(self: string, domain: string, audit: Pick<AuditLog, 'record'>) {
    this.#self = self;
    this.#prefix = `spiffe://${domain}/`;
    this.#audit = audit;
  }

  /** Applies a revocation list from a registry and returns the entries that were not known before. */
  update({ revision, revocations }: Pick<wire.Security, 'revision' | 'revocations'>): readonly RevocationRecord[] {
    const records = revocations.map(({ identity, beforeMs, reason, isDeactivated }) => {
      const record = { identity, beforeMs: Number(beforeMs), reason: escapeUnprintable(reason.slice(0, MAX_REASON)) };
      if (isDeactivated === true) this.#deactivated.add(record);
      return record;
    });
    return this.#revocations.replace(revision, records);
  }

  /** Returns why a revoked peer is rejected, and audits the rejection. Returns undefined for other peers. */
  refusal(peer: RevocationSubject): RevocationRefusal | undefined {
    const record = this.recordOf(peer);
    if (record === undefined) return undefined;
    const { identity, reason } = record;
    const details = { source: peer.address, cause: 'revoked', reason };
    this.#audit.record({
      kind: 'request.denied',
      actor: identity,
      subject: `proxy/${this.#self}`,
      outcome: 'denied',
      details,
    });
    return {
      detail: formatRevocationMessage(record),
      reason: this.#deactivated.has(record) ? 'deactivated' : 'revoked',
    };
  }

  /** Reports whether a peer is revoked, without an audit record. Used for outgoing connections. */
  isRevoked(peer: RevocationSubject): boolean {
    return this.recordOf(peer) !== undefined;
  }

  /**
   * Returns a rejection message if the credentials issued to `identity` (such as `user/alice`) at `issuedAtMs` are
   * revoked.
   */
  refusalOf(identity: string, issuedAtMs: number): string | undefined {
    const record = this.#revocations.find(identity, issuedAtMs);
    return record === undefined ? undefined : formatRevocationMessage(record);
  }

  /** Returns the revocation that covers a certificate. The issue time is `notBeforeMs` plus the fixed backdating. */
  recordOf({ uris, notBeforeMs }: RevocationSubject): RevocationRecord | undefined {
    const [uri] = uris;
    if (uri === undefined || notBeforeMs === undefined || !uri.startsWith(this.#prefix)) return undefined;
    return this.#revocations.find(uri.slice(this.#prefix.length), notBeforeMs + BACKDATE_MS);
  }
}

export function formatRevocationMessage({ identity, reason }: RevocationRecord): string {
  // The text is also sent in HTTP headers, which take ASCII only.
  return reason === '' ? `${identity} was revoked` : `${identity} was revoked: ${toPrintableAscii(reason)}`;
}

const MAX_REASON = 128;
