import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection } from '../../store/collection.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';

export const MFA_SESSIONS_PREFIX = `${AUTHORITY_PREFIX}mfa-sessions/`;

/**
 * Stores when each login last verified a second factor. Records are keyed by a hash of the access token rather than by
 * login ID, because two logins by one user in the same second share a login ID.
 */
export class MfaSessionStore {
  readonly #times: Collection<number>;

  constructor(store: RegistryStore) {
    this.#times = new Collection(store, MFA_SESSIONS_PREFIX, Number);
  }

  /** @param notAfterMs When the login expires. */
  async record(tokenHash: string, verifiedAtMs: number, notAfterMs: number): Promise<void> {
    await this.#times.put(tokenHash, verifiedAtMs, notAfterMs - Date.now());
  }

  /**
   * Returns when the login last verified a second factor, in Unix milliseconds, or 0 if it never has. The value is read
   * directly from the store, so it is never stale.
   */
  read(accessToken: string): Promise<number> {
    return this.readByHash(hashSecret(accessToken));
  }

  async readByHash(tokenHash: string): Promise<number> {
    return (await this.#times.read(tokenHash)).record ?? 0;
  }

  /** Whether the login has presented a factor, even if the time is unknown. */
  async has(accessToken: string): Promise<boolean> {
    return (await this.#times.read(hashSecret(accessToken))).record !== undefined;
  }

  /** Like `read`, but from the mirror, which also works while the store is down. */
  peek(accessToken: string): number {
    return this.#times.peek(hashSecret(accessToken)) ?? 0;
  }
}
