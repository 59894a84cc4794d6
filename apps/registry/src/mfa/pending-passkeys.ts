import { createHash } from 'node:crypto';
import * as z from 'zod';
import { pendingPasskeyKey } from './factor-record.ts';
import { passkey } from '../users/user-record.ts';
import type { Passkey } from '../users/user-record.ts';
import type { RegistryStore } from '../store/registry-store.ts';

const LIFETIME_MS = 10 * 60_000;
const stored = z.object({ passkey });

/**
 * Stores passkeys that await their user's approval: at most one per user, for ten minutes. A pending passkey cannot be
 * used to sign in.
 */
export class PendingPasskeys {
  readonly #store: RegistryStore;

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  async put(user: string, pending: Passkey): Promise<void> {
    const value = JSON.stringify({ passkey: pending });
    const put = { type: 'putFor' as const, key: pendingPasskeyKey(user), value, ttlMs: LIFETIME_MS };
    await this.#store.commit({ compares: [], steps: [put] });
  }

  async get(user: string): Promise<Passkey | undefined> {
    const { record } = await this.#store.read(
      pendingPasskeyKey(user),
      (text) => stored.safeParse(JSON.parse(text)).data,
    );
    return record?.passkey;
  }

  async delete(user: string): Promise<void> {
    await this.#store.commit({ compares: [], steps: [{ type: 'delete', key: pendingPasskeyKey(user) }] });
  }
}

/** An 80-bit fingerprint such as `3f2a-91bc-07de-55a1-c4e8`. It is not secret; it ties an approval to one key. */
export function approvalCode({ id, publicKey }: Passkey): string {
  const digits = createHash('sha256').update(`${id} ${publicKey}`).digest('hex').slice(0, 20);
  return digits.replaceAll(/(.{4})(?=.)/g, '$1-');
}
