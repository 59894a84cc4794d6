import type { AuditLog } from '@xylem/trust/audit';
import { IDENTITIES_PREFIX, decodeIdentity, identityKey, revokePlan, parseIdentity } from '@xylem/trust/pki';
import type { IdentityRecord } from '@xylem/trust/pki';
import { recorded } from '../state/audited-change.ts';
import { AuthorityError } from '../state/request-error.ts';
import type { AuthorityStore } from '../state/registry-store.ts';

export interface IdentitiesParts {
  readonly domain: string;
  readonly store: AuthorityStore;
  readonly audit: AuditLog;
  /** The longest certificate lifetime, and therefore how long revocations are retained. */
  readonly longestTtlMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

const MAX_ROUNDS = 8;
const MAX_REASON = 200;
/** A reason may contain any Unicode text, but must fit on one line in logs and listings. */
const REASON = /^[^\p{Cc}\p{Zl}\p{Zp}]*$/u;

/** Lists and revokes enrolled identities. Methods reject with an AuthorityError, a StoreDownError or an AuditError. */
export class Identities {
  readonly #parts: IdentitiesParts;

  constructor(parts: IdentitiesParts) {
    this.#parts = parts;
  }

  /** Returns all identities, sorted by name. */
  async list(): Promise<readonly IdentityRecord[]> {
    const all = await this.#parts.store.list(IDENTITIES_PREFIX, decodeIdentity);
    return all.flatMap(({ record }) => record ?? []);
  }

  /** Revokes an identity's certificates. A user can log in again; a service needs a new join token for its name. */
  async revoke(identity: string, reason: string, actor: string): Promise<void> {
    this.#check(identity);
    if (reason.length > MAX_REASON || !REASON.test(reason)) {
      throw new AuthorityError('invalid', `the reason must be a single line of at most ${MAX_REASON} characters`, '');
    }
    const { store, audit, now, longestTtlMs } = this.#parts;
    const line = { kind: 'identity.revoked', actor, subject: identity, details: { reason } } as const;
    // Write the audit entry first. Revocation is idempotent, so a retry is harmless.
    await recorded(audit, line, () =>
      this.#rounds(async () => {
        const read = await store.read(identityKey(identity), decodeIdentity);
        return store.commit(revokePlan(identity, read, reason, now(), longestTtlMs));
      }),
    );
  }

  async isRevoked(identity: string): Promise<boolean> {
    this.#check(identity);
    const { record } = await this.#parts.store.read(identityKey(identity), decodeIdentity);
    return record?.revoked !== undefined;
  }

  #check(identity: string): void {
    const { domain } = this.#parts;
    const parsed = parseIdentity([`spiffe://${domain}/${identity}`], domain);
    if (parsed.kind === 'registry') {
      const remedy = 'remove its access to the store, then rotate the CA: xylem ca rotate';
      throw new AuthorityError('invalid', 'cannot revoke a registry, because it holds the CA key', remedy);
    }
    if (parsed.kind !== 'problem') return;
    const remedy = 'use leaf/<leaf>/agent/<agent>, proxy/<name> or user/<name>';
    throw new AuthorityError('invalid', 'invalid identity', remedy);
  }

  async #rounds(round: () => Promise<boolean>): Promise<true> {
    for (let rounds = 0; rounds < MAX_ROUNDS; rounds += 1) if (await round()) return true;
    throw new AuthorityError('unavailable', 'the request conflicted with concurrent changes', 'try again');
  }
}
