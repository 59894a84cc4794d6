import { LOGINS_PREFIX } from '@xylem/trust/pki';
import type { Follower } from '@xylem/trust/pki';
import * as z from 'zod';
import type { AuthorityStore } from './registry-store.ts';

const keptLogin = z.object({
  /** Milliseconds since 1970: names the login among those of its user. */
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  by: z.enum(['password', 'single sign-on', 'passkey']),
  /** Where the user was, without the port. */
  address: z.string(),
  /** What the program says of itself; empty when it says nothing. */
  client: z.string(),
  /** Fingerprint of the root that signed, and generation of the trust that came with it: a rotation waits for those that are behind. */
  root: z.string(),
  trust: z.int(),
  /** Fingerprint of the login's key, if the login may approve passkeys: no root proxy took part in it. */
  approverKey: z.string().optional(),
});

/** A login that counts, for the eyes of its user. */
export type KeptLogin = z.output<typeof keptLogin>;

/** The logins that each user has, until they end. */
export class KeptLogins {
  readonly #store: AuthorityStore;

  constructor(store: AuthorityStore) {
    this.#store = store;
  }

  /** Rejects with a StoreDownError. */
  async add(user: string, login: KeptLogin): Promise<void> {
    const ttlMs = login.notAfterMs - Date.now();
    const put = { type: 'putFor' as const, key: keyOf(user, login.issuedAtMs), value: JSON.stringify(login), ttlMs };
    await this.#store.commit({ compares: [], steps: [put] });
  }

  /** The newest first. Rejects with a StoreDownError. */
  async of(user: string): Promise<readonly KeptLogin[]> {
    const reads = await this.#store.list(`${LOGINS_PREFIX}${user}/`, decode);
    return reads.flatMap(({ record }) => record ?? []).toSorted((a, b) => b.issuedAtMs - a.issuedAtMs);
  }

  /** Those of all users. Rejects with a StoreDownError. */
  async all(): Promise<readonly Follower[]> {
    const reads = await this.#store.list(LOGINS_PREFIX, decode);
    return reads.flatMap(({ key, record }) => {
      const [user = ''] = key.slice(LOGINS_PREFIX.length).split('/');
      return record === undefined ? [] : [{ ...record, identity: `user/${user}`, revoked: undefined }];
    });
  }

  /** Belongs to the transaction that ends the login. */
  removal(user: string, issuedAtMs: number): { readonly type: 'delete'; readonly key: string } {
    return { type: 'delete', key: keyOf(user, issuedAtMs) };
  }
}

/** Certificates and tokens know the second. */
function keyOf(user: string, issuedAtMs: number): string {
  return `${LOGINS_PREFIX}${user}/${Math.floor(issuedAtMs / 1_000)}`;
}

function decode(text: string): KeptLogin | undefined {
  try {
    return keptLogin.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}
