import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { IDENTITIES_PREFIX, decodeIdentity, identityKey, planRevocation, parseIdentity } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { runAudited } from '../../store/audited-change.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection } from '../../store/collection.ts';
import { mergeTransactions, planDeletion, retryOnConflict } from '../../store/transaction.ts';
import { returnKey } from './return-records.ts';
import { planSiteEnd } from './site-removals.ts';
import type { SiteEnd } from './site-removals.ts';

export interface IdentityStoreDeps {
  readonly domain: string;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  /** The longest configured certificate lifetime. Revocations are kept for at least this long. */
  readonly longestTtlMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

/** The revocation code that hides an identity from listings. */
const UNLISTED_CODE = 'unlisted';
const MAX_REASON = 200;
/** A reason may contain any Unicode text, but must fit on one line in logs and listings. */
const REASON = /^[^\p{Cc}\p{Zl}\p{Zp}]*$/u;

/** Reports whether an administrator has removed a revoked identity from the lists. */
export function isUnlisted({ revoked }: Pick<IdentityRecord, 'revoked'>): boolean {
  return revoked?.code === UNLISTED_CODE;
}

/** Lists and revokes enrolled identities. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError. */
export class IdentityStore {
  readonly #deps: IdentityStoreDeps;

  constructor(deps: IdentityStoreDeps) {
    this.#deps = deps;
  }

  /** Returns all identities, sorted by name. */
  list(): Promise<readonly IdentityRecord[]> {
    return new Collection(this.#deps.store, IDENTITIES_PREFIX, decodeIdentity).list();
  }

  /**
   * Revokes an identity's certificates. A user can log in again; a service needs a new join token for its name.
   *
   * @param unlist Also hides the identity from listings. Its record is kept, so that renewals are still refused.
   * @param endedSite The site that ends with this agent. A later site of that name gets other SSH keys.
   */
  async revoke(identity: string, reason: string, actor: string, unlist = false, endedSite?: SiteEnd): Promise<void> {
    this.#check(identity);
    if (unlist && identity.startsWith('user/'))
      throw new RegistryRequestError('invalid', 'only agents and root proxies can be unlisted', 'see: xylem users rm');
    if (reason.length > MAX_REASON || !REASON.test(reason)) {
      throw new RegistryRequestError(
        'invalid',
        `the reason must be a single line of at most ${MAX_REASON} characters`,
        '',
      );
    }
    const { store, audit, now, longestTtlMs } = this.#deps;
    const siteRemovedAtMs = now();
    const { isAwaited = false, isReversible } = endedSite ?? {};
    const change = endedSite !== undefined && { change: isAwaited ? { isAwaited } : { siteRemovedAtMs, isReversible } };
    const line = { kind: 'identity.revoked', actor, subject: identity, details: { reason }, ...change } as const;
    // Write the audit entry first. Revocation is idempotent, so a retry is harmless.
    await runAudited(audit, line, () =>
      retryOnConflict(async () => {
        const read = await store.read(identityKey(identity), decodeIdentity);
        const revocation = planRevocation(
          identity,
          read,
          reason,
          now(),
          longestTtlMs,
          unlist ? UNLISTED_CODE : undefined,
        );
        const end = endedSite === undefined ? [] : [await planSiteEnd(store, endedSite, identity, siteRemovedAtMs)];
        const plan = mergeTransactions(revocation, planDeletion(returnKey(identity)), ...end);
        return (await store.commit(plan)) || undefined;
      }),
    );
  }

  #check(identity: string): void {
    const { domain } = this.#deps;
    const parsed = parseIdentity([`spiffe://${domain}/${identity}`], domain);
    if (parsed.kind === 'registry') {
      const remedy = 'remove its access to the store, then rotate the CA: xylem ca rotate';
      throw new RegistryRequestError('invalid', 'cannot revoke a registry, because it holds the CA key', remedy);
    }
    if (parsed.kind !== 'problem') return;
    const remedy = 'use leaf/<site>/agent/<agent>, proxy/<name> or user/<name>';
    throw new RegistryRequestError('invalid', 'invalid identity', remedy);
  }
}
