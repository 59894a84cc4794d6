/** Extends or recreates the revocations to which an earlier release gave too short a lifetime. */
import {
  IDENTITIES_PREFIX,
  MAX_CREDENTIAL_LIFETIME_MS,
  REVOCATIONS_PREFIX,
  USERS_PREFIX,
  compareUnchanged,
  decodeIdentity,
  decodeRevocation,
  encodeRecord,
  getLatestExpiry,
  putRevocation,
  revocationKey,
  userKey,
} from '@xylem/pki';
import type { RevocationRecord, TransactionPlan, TransactionStep } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUser } from '../../store/records/user-record.ts';

export interface RevocationKeeperDeps {
  readonly store: RegistryStore;
  /** An external CA may issue certificates of any lifetime, so their revocations never expire. */
  readonly hasExternalCa: boolean;
  readonly onError: (error: unknown) => void;
}

/** A revocation derived from a user or identity record. `compares` ensures that the source record is unchanged. */
interface ImpliedRevocation {
  readonly record: RevocationRecord;
  readonly latestExpiryMs: number;
  readonly compares: TransactionPlan['compares'];
}

const RETRY_MS = 1_000;

/**
 * Keeps revocations stored for as long as they are needed. Safe to run on every replica, because all writes are
 * conditional.
 */
export class RevocationKeeper {
  readonly #deps: RevocationKeeperDeps;
  #checked: readonly string[] | undefined;
  #isRunning = false;
  #isClosed = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(deps: RevocationKeeperDeps) {
    this.#deps = deps;
    deps.store.mirror.onChange(() => void this.#check());
  }

  /** Recreates expired revocations from the records of their identities and users. Rejects with a StoreDownError. */
  async recreateExpired(): Promise<void> {
    const { store, hasExternalCa } = this.#deps;
    const stored = await store.list(REVOCATIONS_PREFIX, decodeRevocation);
    const byIdentity = new Map(stored.map((read) => [read.record?.identity, read]));
    for (const { record, latestExpiryMs, compares } of await this.#listImplied()) {
      const read = byIdentity.get(record.identity);
      if (read !== undefined || (latestExpiryMs < Date.now() && !hasExternalCa)) continue;
      const absent = { key: revocationKey(record.identity), modRevision: 0n };
      await store.commit({ compares: [...compares, absent], steps: [this.#put(record, latestExpiryMs)] });
    }
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
  }

  /**
   * Derives revocations from user and identity records. Disabled users come first, because their cutoff is the latest
   * and the first write wins.
   */
  async #listImplied(): Promise<readonly ImpliedRevocation[]> {
    const { store } = this.#deps;
    const users = await store.list(USERS_PREFIX, (text) => ({ user: decodeUser(text) }));
    const userKeys = new Set(users.map(({ key }) => key));
    const implied: ImpliedRevocation[] = [];
    for (const read of users) {
      const user = read.record?.user;
      if (user?.disabled !== true) continue;
      const record = { identity: `user/${user.name}`, beforeMs: user.changedAtMs, reason: 'the user was disabled' };
      const latestExpiryMs = user.changedAtMs + MAX_CREDENTIAL_LIFETIME_MS;
      implied.push({ record, latestExpiryMs, compares: [compareUnchanged(read)] });
    }
    const candidates = await store.list(IDENTITIES_PREFIX, (text) => {
      const record = decodeIdentity(text);
      return record?.revoked !== undefined || record?.identity.startsWith('user/') === true ? record : undefined;
    });
    for (const read of candidates) {
      if (read.record === undefined) continue;
      const { identity, issuedAtMs, revoked } = read.record;
      const compares = [compareUnchanged(read)];
      const user = identity.startsWith('user/') ? userKey(identity.slice('user/'.length)) : undefined;
      if (revoked !== undefined) {
        const record = { identity, beforeMs: Math.max(revoked.atMs, issuedAtMs + 1), reason: revoked.reason };
        const latestExpiryMs =
          user === undefined ? getLatestExpiry(read.record) : record.beforeMs + MAX_CREDENTIAL_LIFETIME_MS;
        implied.push({ record, latestExpiryMs, compares });
      } else if (user !== undefined && !userKeys.has(user)) {
        const record = { identity, beforeMs: Date.now(), reason: 'the user was removed' };
        const latestExpiryMs = issuedAtMs + MAX_CREDENTIAL_LIFETIME_MS;
        implied.push({ record, latestExpiryMs, compares: [...compares, { key: user, modRevision: 0n }] });
      }
    }
    return implied;
  }

  async #check(): Promise<void> {
    const texts = this.#deps.store.mirror.under(REVOCATIONS_PREFIX);
    if (this.#isRunning || this.#isClosed || texts === this.#checked) return;
    this.#isRunning = true;
    clearTimeout(this.#retry);
    try {
      for (const record of texts.map(decodeRevocation)) if (record !== undefined) await this.#extend(record);
      this.#checked = texts;
    } catch (error) {
      if (!this.#isClosed) this.#deps.onError(error);
    }
    this.#isRunning = false;
    // Check again, because the revocations may have changed during this run.
    if (this.#checked === texts) return this.#check();
    if (!this.#isClosed) this.#retry = setTimeout(() => void this.#check(), RETRY_MS);
  }

  async #extend(mirrored: RevocationRecord): Promise<void> {
    if (this.#lastsLongEnough(mirrored)) return;
    const { store } = this.#deps;
    const read = await store.read(revocationKey(mirrored.identity), decodeRevocation);
    const record = read.record ?? mirrored;
    if (this.#lastsLongEnough(record)) return;
    const put = this.#put(record, record.beforeMs + MAX_CREDENTIAL_LIFETIME_MS);
    await store.commit({ compares: [compareUnchanged(read)], steps: [put] });
  }

  #lastsLongEnough({ identity, untilMs }: RevocationRecord): boolean {
    if (untilMs === undefined) return false;
    return !this.#deps.hasExternalCa || identity.startsWith('login/') || untilMs === Number.MAX_SAFE_INTEGER;
  }

  #put(record: RevocationRecord, latestExpiryMs: number): TransactionStep {
    if (!this.#deps.hasExternalCa) return putRevocation(record, Date.now(), latestExpiryMs);
    const value = encodeRecord({ ...record, untilMs: Number.MAX_SAFE_INTEGER });
    return { type: 'put', key: revocationKey(record.identity), value, lease: 0n };
  }
}
