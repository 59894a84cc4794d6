import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { BoundedMap } from '@xylem/base/bounded-map';
import { AUTHORITY_PREFIX, decodeRevocation, revocationKey } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';

const PREFIX = `${AUTHORITY_PREFIX}login-times/`;
/**
 * How far a login may be backdated. At one login per second, this covers the 256 jobs of the largest GitHub Actions
 * matrix.
 */
export const MAX_BACKDATING_MS = 300_000;
/** A reservation lasts longer than `MAX_BACKDATING_MS`, to allow for clock skew between registries. */
const RESERVATION_MS = 2 * MAX_BACKDATING_MS;
const MAX_REMEMBERED = 20_000;

/**
 * Gives each login of a service account its own issue time.
 *
 * Components of every release identify a login by its user and the second in which it was issued, so parallel jobs that
 * shared a second would be logged out together. Each login therefore reserves the latest unused second. An earlier issue
 * time grants nothing, because a revocation covers everything that was issued before it.
 */
export class LoginTimeAllocator {
  readonly #store: RegistryStore;
  /** The keys that this replica has tried to reserve, so that concurrent logins do not compete for them. */
  readonly #tried = new BoundedMap<string, true>(MAX_REMEMBERED);

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  /** Returns an issue time in Unix milliseconds. Rejects with a StoreDownError. */
  async reserve(user: string): Promise<number> {
    const [{ record }, { record: state }] = await Promise.all([
      this.#store.read(revocationKey(`user/${user}`), decodeRevocation),
      this.#store.read(userStateKey(user), decodeUserState),
    ]);
    const revokedBeforeMs = Math.max(record?.beforeMs ?? 0, state?.revokedBeforeMs ?? 0);
    const nowMs = Date.now();
    const earliestMs = Math.max(nowMs - MAX_BACKDATING_MS, Math.ceil(revokedBeforeMs / 1_000) * 1_000);
    for (let atMs = nowMs; atMs >= earliestMs; atMs -= 1_000) if (await this.#tryReserve(user, atMs)) return atMs;
    // All eligible seconds are reserved. To avoid failing the job, use the next second even if another login shares it.
    // No logout can cover that second yet.
    const nextMs = (Math.floor(Date.now() / 1_000) + 1) * 1_000;
    await sleep(nextMs - Date.now());
    await this.#tryReserve(user, nextMs);
    return nextMs;
  }

  async #tryReserve(user: string, atMs: number): Promise<boolean> {
    const key = `${PREFIX}${user}/${Math.floor(atMs / 1_000)}`;
    if (this.#tried.get(key) !== undefined) return false;
    this.#tried.set(key, true);
    // The value must be unique, because after a timeout the store client compares values to learn whether its write
    // succeeded.
    const put = { type: 'putFor', key, value: randomUUID(), ttlMs: RESERVATION_MS } as const;
    return this.#store.commit({ compares: [{ key, modRevision: 0n }], steps: [put] });
  }
}

/**
 * How long a login counts as recent. Root proxies hold access tokens for much longer, so this limits what they can do
 * with the tokens.
 */
export const RECENT_LOGIN_MS = 15 * 60_000;

export function isRecentLogin(issuedAtMs: number): boolean {
  return Date.now() - issuedAtMs < RECENT_LOGIN_MS;
}
