import { escapeUserName } from '@xylem/base';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';

const instant = z.int().nonnegative();

const factorRecord = z.object({
  totp: z
    .object({
      /** The shared secret in base32. */
      secret: z.string().regex(/^[A-Z2-7]{32}$/),
      /** The last time step whose code was accepted. Only later ones are valid (RFC 6238, 5.2). */
      lastStep: instant,
      addedAtMs: instant,
    })
    .optional(),
  /** SHA-256 of each unused recovery code, in lower-case hex. */
  recoveryCodes: z.array(z.string().regex(/^[0-9a-f]{64}$/)),
  /** Number of consecutive wrong codes, keyed by the type of first factor and the type of code. */
  failures: z.record(z.string(), z.object({ count: instant, lastAtMs: instant })),
});

/** A user's authenticator app and recovery codes. */
export type FactorRecord = z.output<typeof factorRecord>;

export const NO_FACTORS: FactorRecord = { recoveryCodes: [], failures: {} };

export const FACTORS_PREFIX = `${AUTHORITY_PREFIX}factors/`;
export const PENDING_PASSKEYS_PREFIX = `${AUTHORITY_PREFIX}pending-passkeys/`;

export function factorKey(user: string): string {
  return `${FACTORS_PREFIX}${escapeUserName(user)}`;
}

/** Returns the store key of the passkey that awaits the user's approval. */
export function pendingPasskeyKey(user: string): string {
  return `${PENDING_PASSKEYS_PREFIX}${user}`;
}

export const decodeFactors = jsonDecoder(factorRecord);
