import { createHash } from 'node:crypto';
import { RegistryRequestError } from '@xylem/operations/errors';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import type { RegistryStore } from '../../store/registry-store.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { StoredRecord } from '../../store/collection.ts';
import { issueSecret } from '../../store/hashed-secrets.ts';

const purpose = z.discriminatedUnion('kind', [
  /** A login that has passed its first factor. `request` is the PEM-encoded certificate request. */
  z.object({
    kind: z.literal('login'),
    by: z.enum(['password', 'single sign-on']),
    request: z.string(),
    client: z.string(),
    /** Whether a root proxy could read the first factor. */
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
  /** When the challenge was approved in a browser, and with which factor. Earlier releases accept only a passkey. */
  approvedAtMs: z.int().optional(),
  approvedWith: z.enum(['totp', 'recovery-code', 'passkey']).optional(),
});

/** The operation that a second factor will authorize. */
export type ChallengePurpose = z.output<typeof purpose>;
export type ChallengeRecord = z.output<typeof challengeRecord>;
export type StoredChallenge = StoredRecord<ChallengeRecord>;

const PREFIX = `${AUTHORITY_PREFIX}mfa-challenges/`;
const LIFETIME_MS = 5 * 60_000;
const ID_CHARACTERS = 22;

/** Stores pending challenges, so that any registry can verify the answer. Methods may reject with a StoreDownError. */
export class MfaChallengeStore {
  readonly #records: Collection<ChallengeRecord>;

  constructor(store: RegistryStore) {
    this.#records = new Collection(store, PREFIX, jsonDecoder(challengeRecord));
  }

  /** Stores a challenge and returns the secret ticket that the client must present with its answer. */
  async add(record: ChallengeRecord): Promise<string> {
    const ticket = issueSecret().secret;
    await this.#records.put(challengeId(ticket), record, LIFETIME_MS);
    return ticket;
  }

  /** Rejects with a RegistryRequestError if the challenge has expired or was answered. */
  async get(id: string): Promise<StoredChallenge> {
    const read = await this.#records.find(id);
    if (read === undefined || Date.now() - read.record.startedAtMs > LIFETIME_MS) throw challengeExpiredError();
    return read;
  }

  async approve(read: StoredChallenge, approvedWith: ChallengeRecord['approvedWith']): Promise<void> {
    if (!(await this.#records.replace(read, { ...read.record, approvedAtMs: Date.now(), approvedWith })))
      throw challengeExpiredError();
  }

  /** Deletes a challenge. Of several concurrent calls, only one succeeds. */
  async consume(read: StoredChallenge): Promise<void> {
    if (!(await this.#records.replace(read, undefined))) throw challengeExpiredError();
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
