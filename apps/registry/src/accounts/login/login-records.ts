import { LOGINS_PREFIX, compareUnchanged, userKey } from '@xylem/pki';
import type { CertificateHolder } from '@xylem/pki';
import * as z from 'zod';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { retryOnConflict } from '../../store/transaction.ts';
import { findLapseMs } from '../sso/sign-on-lapse.ts';

const loginRecord = z.object({
  /** Issue time in Unix milliseconds, which also identifies the login among the user's logins. */
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  by: z.enum(['password', 'single sign-on', 'passkey', 'ID token', 'API key']),
  /** When the user last presented a credential to the identity provider, or 0 if the provider withheld that. */
  authenticatedAtMs: z.int().optional(),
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
  /** When the sign-in to each app with a `signInTtl` ends, by host name. The record is kept until then. */
  apps: z.record(z.string(), z.int()).optional(),
});

/** An active login, as listed for its user. */
export type LoginRecord = z.output<typeof loginRecord>;

export const decodeLogin = jsonDecoder(loginRecord);

/** Returns when the login and all its sign-ins to apps have ended. */
export function findLoginEndMs({ notAfterMs, apps = {} }: Pick<LoginRecord, 'notAfterMs' | 'apps'>): number {
  return Math.max(notAfterMs, ...Object.values(apps));
}

/** An identity provider vouches for its user only at each sign-on, and a program's login is short on purpose. */
function isExtensible({ by, notAfterMs }: LoginRecord): boolean {
  return (by === 'password' || by === 'passkey') && Date.now() < notAfterMs;
}

/** Stores each user's active logins until they expire or are revoked. */
export class LoginStore {
  readonly #store: RegistryStore;
  readonly #logins: Collection<LoginRecord>;

  constructor(store: RegistryStore) {
    this.#store = store;
    this.#logins = new Collection(store, LOGINS_PREFIX, decodeLogin);
  }

  /** Rejects with a StoreDownError if the store is unavailable. */
  async add(user: string, login: LoginRecord): Promise<void> {
    await this.#logins.put(loginId(user, login.issuedAtMs), login, login.notAfterMs - Date.now());
  }

  /** Rejects with a StoreDownError. */
  async find(user: string, issuedAtMs: number): Promise<LoginRecord | undefined> {
    return (await this.#logins.read(loginId(user, issuedAtMs))).record;
  }

  /**
   * Extends a login for one app, unless the login has expired. Returns when the sign-in to the app ends, which is at
   * most `wantedMs`, or 0 if the login was never extended. Rejects with a StoreDownError.
   */
  async extendForApp(user: string, issuedAtMs: number, host: string, wantedMs: number): Promise<number> {
    const { mirror } = this.#store;
    const untilMs = Math.min(wantedMs, findLapseMs(mirror, mirror.decode(userKey(user), decodeUser)));
    const id = loginId(user, issuedAtMs);
    const mirrored = this.#logins.peek(id);
    if (untilMs <= (mirrored?.notAfterMs ?? Date.now())) return 0;
    const knownMs = Math.min(untilMs, mirrored?.apps?.[host] ?? 0);
    if (mirrored !== undefined && (knownMs === untilMs || !isExtensible(mirrored))) return knownMs;
    return retryOnConflict(async () => {
      const read = await this.#logins.read(id);
      if (read.record === undefined || !isExtensible(read.record)) return 0;
      const record = { ...read.record, apps: { ...read.record.apps, [host]: untilMs } };
      const { steps } = this.#logins.planCreation(id, record, findLoginEndMs(record) - Date.now());
      // The comparison keeps a concurrent logout from being undone.
      return (await this.#store.commit({ compares: [compareUnchanged(read)], steps })) ? untilMs : undefined;
    });
  }

  /** Returns a user's logins, newest first. Rejects with a StoreDownError. */
  async of(user: string): Promise<readonly LoginRecord[]> {
    return (await this.#logins.list(`${user}/`)).toSorted((a, b) => b.issuedAtMs - a.issuedAtMs);
  }

  /** Returns the unexpired logins of all users. Rejects with a StoreDownError. */
  async all(): Promise<readonly CertificateHolder[]> {
    const reads = await this.#store.list(LOGINS_PREFIX, decodeLogin);
    return reads.flatMap(({ key, record }) => {
      const [user = ''] = key.slice(LOGINS_PREFIX.length).split('/');
      return record === undefined || record.notAfterMs < Date.now()
        ? []
        : [{ ...record, identity: `user/${user}`, revoked: undefined }];
    });
  }

  /** Returns the write that deletes a login record, for the transaction that revokes the login. */
  removal(user: string, issuedAtMs: number): { readonly type: 'delete'; readonly key: string } {
    return { type: 'delete', key: this.#logins.key(loginId(user, issuedAtMs)) };
  }
}

/** Returns a login's ID in the store. It uses whole seconds, which is the precision of certificates and tokens. */
function loginId(user: string, issuedAtMs: number): string {
  return `${user}/${Math.floor(issuedAtMs / 1_000)}`;
}
