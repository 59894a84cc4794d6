import { createHash } from 'node:crypto';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { RegistryStore } from '../store/registry-store.ts';

/**
 * Stores when each login last verified a second factor. Records are keyed by a hash of the access token rather than by
 * login ID, because two logins by one user in the same second share a login ID.
 */
export class MfaSessionStore {
  readonly #store: RegistryStore;

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  /** @param notAfterMs When the login expires. */
  async record(tokenHash: string, verifiedAtMs: number, notAfterMs: number): Promise<void> {
    const [key, ttlMs] = [sessionKey(tokenHash), notAfterMs - Date.now()];
    await this.#store.commit({ compares: [], steps: [{ type: 'putFor', key, value: String(verifiedAtMs), ttlMs }] });
  }

  /**
   * Returns when the login last verified a second factor, in Unix milliseconds, or 0 if it never has. The value is read
   * directly from the store, so it is never stale.
   */
  async read(accessToken: string): Promise<number> {
    return (await this.#store.read(sessionKey(hashAccessToken(accessToken)), Number)).record ?? 0;
  }

  /** Whether the login has presented a factor, even if the time is unknown. */
  async has(accessToken: string): Promise<boolean> {
    return (await this.#store.read(sessionKey(hashAccessToken(accessToken)), Number)).record !== undefined;
  }

  /** Like `read`, but from the mirror, which also works while the store is down. */
  peek(accessToken: string): number {
    return Number(this.#store.mirror.get(sessionKey(hashAccessToken(accessToken))) ?? 0);
  }
}

export function hashAccessToken(accessToken: string): string {
  return createHash('sha256').update(accessToken).digest('hex');
}

function sessionKey(tokenHash: string): string {
  return `${AUTHORITY_PREFIX}mfa-sessions/${tokenHash}`;
}
