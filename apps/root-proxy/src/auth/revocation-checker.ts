import { toPrintableAscii, escapeUnprintable } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import {
  DISTRUSTED_BEFORE_MS,
  DISTRUSTED_CODE,
  KnownRoots,
  RevocationSet,
  BACKDATE_MS,
  formatDistrustMessage,
  isRootRevocationName,
  listRootNames,
  delegationRevocationName,
  formatActor,
  parseIdentity,
} from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import { isStatementSignedBy } from '@xylem/pki/statements';
import type { StreamPeer } from '@xylem/connection';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';

export type RevocationSubject = Pick<StreamPeer, 'uris' | 'notBeforeMs' | 'address'> &
  Partial<Pick<StreamPeer, 'certificate'>>;

interface DialCredentials {
  readonly userRequest: carry.UserRequest;
  readonly tokenRoot?: string | undefined;
}

/**
 * Why a peer is rejected. `deactivated` means that the user is disabled or was removed, so logging in again cannot
 * help.
 */
export interface RevocationRefusal {
  readonly detail: string;
  readonly reason: 'revoked' | 'deactivated' | typeof DISTRUSTED_CODE;
}

/**
 * Checks identities against the latest revocation list, which is retained while no registry is reachable. A distrusted
 * root CA is an entry in the list, and revokes everything that the CA's key has signed.
 */
export class RevocationChecker {
  readonly #revocations = new RevocationSet();
  readonly #deactivated = new WeakSet<RevocationRecord>();
  readonly #roots = new KnownRoots();
  readonly #self: string;
  readonly #domain: string;
  readonly #prefix: string;
  readonly #audit: Pick<AuditLog, 'record'>;

  constructor(self: string, domain: string, audit: Pick<AuditLog, 'record'>) {
    this.#self = self;
    this.#domain = domain;
    this.#prefix = `spiffe://${domain}/`;
    this.#audit = audit;
  }

  /** Applies a revocation list from a registry and returns the entries that were not known before. */
  update({
    revision,
    revocations,
    distrustedRoots = '',
  }: Pick<wire.Security, 'revision' | 'revocations' | 'distrustedRoots'>): readonly RevocationRecord[] {
    const records = revocations.map(({ identity, beforeMs, reason, isDeactivated }) => {
      const record = { identity, beforeMs: Number(beforeMs), reason: escapeUnprintable(reason.slice(0, MAX_REASON)) };
      if (isDeactivated === true) this.#deactivated.add(record);
      return record;
    });
    this.#roots.add(distrustedRoots);
    const roots = listRootNames(distrustedRoots).map((identity) => ({
      identity,
      beforeMs: DISTRUSTED_BEFORE_MS,
      reason: DISTRUSTED_CODE,
    }));
    return this.#revocations.replace(revision, [...records, ...roots]);
  }

  /** Returns why a revoked peer is rejected, and audits the rejection. Returns undefined for other peers. */
  refusal(peer: RevocationSubject): RevocationRefusal | undefined {
    const record = this.recordOf(peer);
    if (record === undefined) return undefined;
    const { identity, reason } = record;
    const isDistrusted = isRootRevocationName(identity);
    const source = peer.address;
    const holder = parseIdentity(peer.uris, this.#domain);
    const details = isDistrusted
      ? { source, cause: DISTRUSTED_CODE, root: identity }
      : { source, cause: 'revoked', reason };
    this.#audit.record({
      kind: 'request.denied',
      // A revoked certificate no longer signs anybody in.
      isVisitor: true,
      actor: isDistrusted || holder.kind === 'delegate' ? formatActor(holder, this.#domain) : identity,
      subject: `proxy/${this.#self}`,
      outcome: 'denied',
      details: { ...details, ...(holder.kind === 'delegate' && { delegate: holder.delegation.name }) },
    });
    const detail = formatRevocationMessage(record);
    if (isDistrusted) return { detail, reason: DISTRUSTED_CODE };
    return { detail, reason: this.#deactivated.has(record) ? 'deactivated' : 'revoked' };
  }

  /** Reports whether a peer is revoked. Unlike `refusal`, it writes no audit record. Used for outgoing connections. */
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

  /** Reports whether those credentials are revoked because the user is disabled or was removed. */
  isDeactivated(identity: string, issuedAtMs: number): boolean {
    const record = this.#revocations.find(identity, issuedAtMs);
    return record !== undefined && this.#deactivated.has(record);
  }

  /** Returns the revocation that covers a certificate. The issue time is `notBeforeMs` plus the fixed backdating. */
  recordOf(peer: RevocationSubject): RevocationRecord | undefined {
    const {
      uris: [uri],
      notBeforeMs,
    } = peer;
    if (uri === undefined || notBeforeMs === undefined || !uri.startsWith(this.#prefix)) return undefined;
    const own = this.#findOwn(uri, notBeforeMs + BACKDATE_MS);
    // Reading a peer's certificate is costly, and most deployments never distrust a root.
    const root = own !== undefined || this.#roots.isEmpty ? undefined : this.#roots.findIssuer(peer.certificate);
    return root === undefined ? own : this.#revocations.find(root, 0);
  }

  #findOwn(uri: string, issuedAtMs: number): RevocationRecord | undefined {
    const identity = parseIdentity([uri], this.#domain);
    if (identity.kind === 'share') return this.#revocations.find(`user/${identity.user}`, issuedAtMs);
    if (identity.kind !== 'delegate') return this.#revocations.find(uri.slice(this.#prefix.length), issuedAtMs);
    const { user, delegation } = identity;
    return (
      this.#revocations.find(`user/${user}`, issuedAtMs) ??
      this.#revocations.find(delegationRevocationName(user, delegation.id), 0)
    );
  }

  /**
   * Reports whether a peer is rejected only because its root CA is distrusted. Such a peer may already have a new
   * certificate from another root CA.
   */
  isDistrusted(peer: RevocationSubject): boolean {
    return isRootRevocationName(this.recordOf(peer)?.identity ?? '');
  }

  /** Returns a function that tells whether a distrusted root signed the certificate, token or session of a dial. */
  matchDials(root: string): (request: DialCredentials) => boolean {
    const signers = new Map<string, string | undefined>();
    return ({ userRequest: { who }, tokenRoot }) => {
      if (tokenRoot === root || who === undefined) return tokenRoot === root;
      if (who.$case === 'certificate') return this.#roots.findIssuer(who.value.certificates[0]) === root;
      if (!signers.has(who.value))
        signers.set(
          who.value,
          this.#roots.findSigner(({ publicKey }) => isStatementSignedBy(who.value, publicKey)),
        );
      return signers.get(who.value) === root;
    };
  }
}

export function formatRevocationMessage({ identity, reason }: RevocationRecord): string {
  if (isRootRevocationName(identity)) return formatDistrustMessage(identity);
  // Revocations have no reason code, so recognize a logout by this text, which every release stores.
  if (identity.startsWith('login/') && reason === 'logged out') return 'the user logged out';
  // The message is also sent in HTTP headers, which allow only ASCII.
  return reason === '' ? `${identity} was revoked` : `${identity} was revoked: ${toPrintableAscii(reason)}`;
}

const MAX_REASON = 128;
