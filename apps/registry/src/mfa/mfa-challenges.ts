import { createHash, randomBytes } from 'node:crypto';
import { AUTHORITY_PREFIX, compareUnchanged } from '@xylem/pki';
import type { VersionedRecord } from '@xylem/pki';
import * as z from 'zod';
import type { RegistryStore } from '../store/registry-store.ts';
import { RegistryRequestError } from '../errors.ts';

const purpose = z.discriminatedUnion('kind', [
  /** A login that has passed its first factor. `request` is the PEM-encoded certificate request. */
  z.object({
    kind: z.literal('login'),
    by: z.enum(['password', 'single sign-on']),
    request: z.string(),
    client: z.string(),
    isRelayed: z.boolean(),
  }),
  /** A login at the SSH gateway whose key has been verified. */
  z.object({ kind: z.literal('ssh-key'), key: z.string() }),
  /** An existing login that must verify a second factor again. */
  z.object({ kind: z.literal('session'), tokenHash: z.string(), issuedAtMs: z.int(), notAfterMs: z.int() }),
]);

const challengeRecord = z.object({
  user: z.string(),
  purpose,
  /** Client IP address. */
  address: z.string(),
  startedAtMs: z.int(),
  /** The WebAuthn challenge, which is valid only for this record. */
  nonce: z.string(),
  /** The authenticator app that is enrolled if the user answers with a valid code from that app. */
  enrolment: z.object({ secret: z.string(), replaces: z.int() }).optional(),
  /** When a passkey approved the challenge in a browser. */
  approvedAtMs: z.int().optional(),
});

/** The operation that a second factor will authorize. */
export type ChallengePurpose = z.output<typeof purpose>;
export type ChallengeRecord = z.output<typeof challengeRecord>;
export type StoredChallenge = VersionedRecord<ChallengeRecord> & { readonly record: ChallengeRecord };

const PREFIX = `${AUTHORITY_PREFIX}mfa-challenges/`;
const LIFETIME_MS = 5 * 60_000;
const ID_CHARACTERS = 22;

/** Stores pending challenges, so that any registry can verify the answer. Methods may reject with a StoreDownError. */
export class MfaChallengeStore {
  readonly #store: RegistryStore;

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  /** Stores a challenge and returns the secret ticket that the client must present with its answer. */
  async add(record: ChallengeRecord): Promise<string> {
    const ticket = randomBytes(32).toString('base64url');
    const [key, value] = [`${PREFIX}${challengeId(ticket)}`, JSON.stringify(record)];
    await this.#store.commit({ compares: [], steps: [{ type: 'putFor', key, value, ttlMs: LIFETIME_MS }] });
    return ticket;
  }

  /** Rejects with a RegistryRequestError if the challenge has expired or was answered. */
  async get(id: string): Promise<StoredChallenge> {
    const read = await this.#store.read(`${PREFIX}${id}`, (text) => challengeRecord.safeParse(JSON.parse(text)).data);
    if (read.record === undefined || Date.now() - read.record.startedAtMs > LIFETIME_MS) throw challengeExpiredError();
    return { ...read, record: read.record };
  }

  async approve(read: StoredChallenge): Promise<void> {
    const value = JSON.stringify({ ...read.record, approvedAtMs: Date.now() });
    const steps = [{ type: 'put', key: read.key, value, lease: read.lease }] as const;
    if (!(await this.#store.commit({ compares: [compareUnchanged(read)], steps }))) throw challengeExpiredError();
  }

  /** Deletes a challenge. Of several concurrent calls, only one succeeds. */
  async consume(read: StoredChallenge): Promise<void> {
    const steps = [{ type: 'delete', key: read.key }] as const;
    if (!(await this.#store.commit({ compares: [compareUnchanged(read)], steps }))) throw challengeExpiredError();
  }
}

/** Returns the public ID of a challenge. It appears in the approval URL, and cannot be used to collect the result. */
export function challengeId(ticket: string): string {
  return createHash('sha256').update(ticket).digest('base64url').slice(0, ID_CHARACTERS);
}

export function challengeExpiredError(): RegistryRequestError {
  const message = 'the request for a second factor has expired or was already answered';
  return new RegistryRequestError('mfa-expired', message, 'start again');
}
