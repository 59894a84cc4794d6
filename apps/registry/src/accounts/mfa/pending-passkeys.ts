import { createHash } from 'node:crypto';
import * as z from 'zod';
import { PENDING_PASSKEYS_PREFIX } from './factor-record.ts';
import { passkey } from '../../store/records/user-record.ts';
import type { Passkey } from '../../store/records/user-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';

const LIFETIME_MS = 10 * 60_000;

/**
 * Stores passkeys that await their user's approval: at most one per user, for ten minutes. A pending passkey cannot be
 * used to sign in.
 */
export class PendingPasskeys {
  readonly #records: Collection<{ readonly passkey: Passkey }>;

  constructor(store: RegistryStore) {
    this.#records = new Collection(store, PENDING_PASSKEYS_PREFIX, jsonDecoder(z.object({ passkey })));
  }

  async put(user: string, pending: Passkey): Promise<void> {
    await this.#records.put(user, { passkey: pending }, LIFETIME_MS);
  }

  async get(user: string): Promise<Passkey | undefined> {
    const pending = (await this.#records.read(user)).record?.passkey;
    return pending !== undefined && Date.now() < pending.addedAtMs + LIFETIME_MS ? pending : undefined;
  }

  async delete(user: string): Promise<void> {
    await this.#records.delete(user);
  }
}

/** An 80-bit fingerprint such as `3f2a-91bc-07de-55a1-c4e8`. It is not secret; it ties an approval to one key. */
export function approvalCode({ id, publicKey }: Passkey): string {
  const digits = createHash('sha256').update(`${id} ${publicKey}`).digest('hex').slice(0, 20);
  return digits.replaceAll(/(.{4})(?=.)/g, '$1-');
}
