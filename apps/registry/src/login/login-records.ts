import { LOGINS_PREFIX } from '@xylem/pki';
import type { CertificateHolder } from '@xylem/pki';
import * as z from 'zod';
import type { RegistryStore } from '../store/registry-store.ts';

const loginRecord = z.object({
  /** Issue time in Unix milliseconds, which also identifies the login among the user's logins. */
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  by: z.enum(['password', 'single sign-on', 'passkey', 'ID token', 'API key']),
  /** Client IP address. */
  address: z.string(),
  /** The client's self-reported name, which may be empty. */
  client: z.string(),
  /** The signing root's fingerprint and the trust generation. CA rotation uses them to wait for older logins. */
  root: z.string(),
  trust: z.int(),
  /**
   * Fingerprint of the login's key. It is set only if no root proxy relayed the login. Only such logins may approve
   * passkeys.
   */
  approverKey: z.string().optional(),
});

/** An active login, as listed for its user. */
export type LoginRecord = z.output<typeof loginRecord>;

/** Stores each user's active logins until they expire or are revoked. */
export class LoginStore {
  readonly #store: RegistryStore;

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  /** Rejects with a StoreDownError. */
  async add(user: string, login: LoginRecord): Promise<void> {
    const ttlMs = login.notAfterMs - Date.now();
    const put = { type: 'putFor' as const, key: loginKey(user, login.issuedAtMs), value: JSON.stringify(login), ttlMs };
    await this.#store.commit({ compares: [], steps: [put] });
  }

  /** Returns a user's logins, newest first. Rejects with a StoreDownError. */
  async of(user: string): Promise<readonly LoginRecord[]> {
    const reads = await this.#store.list(`${LOGINS_PREFIX}${user}/`, decode);
    return reads.flatMap(({ record }) => record ?? []).toSorted((a, b) => b.issuedAtMs - a.issuedAtMs);
  }

  /** Returns the logins of all users. Rejects with a StoreDownError. */
  async all(): Promise<readonly CertificateHolder[]> {
    const reads = await this.#store.list(LOGINS_PREFIX, decode);
    return reads.flatMap(({ key, record }) => {
      const [user = ''] = key.slice(LOGINS_PREFIX.length).split('/');
      return record === undefined ? [] : [{ ...record, identity: `user/${user}`, revoked: undefined }];
    });
  }

  /** Returns the write that deletes a login record, for the transaction that revokes the login. */
  removal(user: string, issuedAtMs: number): { readonly type: 'delete'; readonly key: string } {
    return { type: 'delete', key: loginKey(user, issuedAtMs) };
  }
}

/** Returns a login's store key. It uses whole seconds, which is the precision of certificates and tokens. */
function loginKey(user: string, issuedAtMs: number): string {
  return `${LOGINS_PREFIX}${user}/${Math.floor(issuedAtMs / 1_000)}`;
}

function decode(text: string): LoginRecord | undefined {
  try {
    return loginRecord.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}
