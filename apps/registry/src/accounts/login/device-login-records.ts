import { randomInt } from 'node:crypto';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { StoredRecord } from '../../store/collection.ts';
import { issueSecret } from '../../store/hashed-secrets.ts';

const deviceLoginRecord = z.object({
  /** SHA-256 of the secret with which the device collects the login. */
  deviceCodeHash: z.string(),
  /** The device's certificate request in PEM format, and the fingerprint of its key. */
  request: z.string(),
  key: z.string(),
  /** The host name, local account and operating system, as reported by the device. */
  machine: z.string(),
  account: z.string(),
  system: z.string(),
  /** The only user who may approve the login, if the device named one. */
  user: z.string().optional(),
  /** Client IP address. */
  address: z.string(),
  startedAtMs: z.int(),
  isDenied: z.boolean().optional(),
  /** The login that was issued for the device's key when the user signed in. It contains no secret. */
  approval: z
    .object({
      user: z.string(),
      certificate: z.string(),
      issuedAtMs: z.int(),
      notAfterMs: z.int(),
      /** When the user presented a second factor. It is 0 if the time is unknown, and absent if they presented none. */
      mfaAtMs: z.int().optional(),
    })
    .optional(),
  collectedAtMs: z.int().optional(),
});

export type DeviceLoginRecord = z.output<typeof deviceLoginRecord>;
export type StoredDeviceLogin = StoredRecord<DeviceLoginRecord>;

const PREFIX = `${AUTHORITY_PREFIX}device-logins/`;
/** Consonants only, so that a code spells no word and has no look-alike characters (RFC 8628, section 6.1). */
const ALPHABET = 'BCDFGHJKLMNPQRSTVWXZ';
const CODE_LENGTH = 8;

/** Stores pending device logins by user code, so that any registry can serve each step. */
export class DeviceLoginStore {
  readonly #store: RegistryStore;
  readonly #logins: Collection<DeviceLoginRecord>;

  constructor(store: RegistryStore) {
    this.#store = store;
    this.#logins = new Collection(store, PREFIX, jsonDecoder(deviceLoginRecord));
  }

  /** The number of stored logins, which may lag slightly. */
  get size(): number {
    return this.#store.mirror.under(PREFIX).length;
  }

  /** Stores a login under a new user code. Resolves with undefined in the unlikely case that the code is taken. */
  async add(
    login: Omit<DeviceLoginRecord, 'deviceCodeHash'>,
    ttlMs: number,
  ): Promise<{ readonly userCode: string; readonly deviceCode: string } | undefined> {
    const letters = Array.from({ length: CODE_LENGTH }, () => ALPHABET.charAt(randomInt(ALPHABET.length))).join('');
    const { secret: deviceCode, hash: deviceCodeHash } = issueSecret();
    const isStored = await this.#store.commit(this.#logins.planCreation(letters, { ...login, deviceCodeHash }, ttlMs));
    return isStored ? { userCode: `${letters.slice(0, 4)}-${letters.slice(4)}`, deviceCode } : undefined;
  }

  /** Finds a login by its user code, ignoring case, spaces and punctuation. */
  find(userCode: string): Promise<StoredDeviceLogin | undefined> {
    return this.#logins.find(userCode.toUpperCase().replaceAll(/[^A-Z0-9]/g, ''));
  }

  /** Resolves with false if the login has changed since it was read. */
  update(read: StoredDeviceLogin, change: Partial<DeviceLoginRecord>): Promise<boolean> {
    return this.#logins.replace(read, { ...read.record, ...change });
  }
}
