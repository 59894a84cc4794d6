import { randomUUID } from 'node:crypto';
import * as z from 'zod';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { StoredRecord } from '../../store/collection.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';
import { OPENID_TOKENS_PREFIX } from '../../store/records/openid-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { findFailureEndMs } from './failures.ts';
import { loginSchema } from './sign-ins.ts';

/** One authorization. Its code and all the tokens that follow from the code carry a copy. */
const signInSchema = z.object({
  /** What the library calls the grant's ID. */
  id: z.string(),
  login: loginSchema,
  host: z.string(),
  clientCreatedAtMs: z.int(),
  /** Set if the client had no secret, so that the code was protected by PKCE. */
  hasNoSecret: z.boolean().optional(),
  /** When it ends at the latest. */
  untilMs: z.int(),
});

const tokenRecord = z.object({
  signIn: signInSchema,
  /** The library's data, without the token itself. */
  payload: z.record(z.string(), z.unknown()),
  /** Set once a code or a rotating refresh token is used. It is random, so that a write with an unknown outcome can recognize itself. */
  redemption: z.string().optional(),
  /** Until when a used refresh token still works. */
  repeatableUntilMs: z.int().optional(),
});

export type SignIn = z.output<typeof signInSchema>;
export type TokenRecord = z.output<typeof tokenRecord>;

const decodeToken = jsonDecoder(tokenRecord);
/** Two tabs may refresh at once, and a root proxy repeats a request whose response was lost. */
const REFRESH_GRACE_MS = 10_000;

/** Whether another use of a code or token shows that it was copied. */
export function isSpent({ redemption, repeatableUntilMs = 0 }: TokenRecord): boolean {
  return redemption !== undefined && Date.now() >= repeatableUntilMs;
}

/** Returns when a stored token, a failure or the mark of a revoked sign-in ends. The marks of release 0.8 do not say. */
export function findTokenEndMs(text: string): number | undefined {
  const { signIn, payload } = decodeToken(text) ?? {};
  if (signIn === undefined) return Number(text) || findFailureEndMs(text);
  return typeof payload?.['exp'] === 'number' ? payload['exp'] * 1_000 : signIn.untilMs;
}

/** Stores codes, access tokens and refresh tokens by their hashes, until they expire. Methods reject with a StoreDownError. */
export class OpenIdTokens {
  readonly #tokens: Collection<TokenRecord>;
  readonly #revoked: Collection<string>;

  constructor(store: RegistryStore) {
    this.#tokens = new Collection(store, OPENID_TOKENS_PREFIX, decodeToken);
    this.#revoked = new Collection(store, `${OPENID_TOKENS_PREFIX}revoked/`, String);
  }

  add(kind: string, token: string, record: TokenRecord, ttlMs: number): Promise<void> {
    return this.#tokens.put(`${kind}/${hashSecret(token)}`, record, ttlMs);
  }

  /** Resolves with undefined if the token is unknown, or its sign-in was revoked. */
  async find(kind: string, token: string): Promise<StoredRecord<TokenRecord> | undefined> {
    const read = await this.#tokens.find(`${kind}/${hashSecret(token)}`);
    return read && (await this.#revoked.find(read.record.signIn.id)) === undefined ? read : undefined;
  }

  /** Marks a code or a refresh token as used. Of several registries that have read the same code, only one gets true. */
  async redeem(kind: string, read: StoredRecord<TokenRecord>): Promise<boolean> {
    const used = { ...read.record, redemption: randomUUID() };
    if (kind !== 'refresh') return this.#tokens.replace(read, used);
    // If the write loses a race, the other request has begun the grace period.
    if (read.record.redemption === undefined)
      await this.#tokens.replace(read, { ...used, repeatableUntilMs: Date.now() + REFRESH_GRACE_MS });
    return true;
  }

  /** Ends all tokens of a sign-in, including those that are being issued right now. */
  revoke({ id, untilMs }: SignIn): Promise<void> {
    return this.#revoked.put(id, String(untilMs), untilMs - Date.now());
  }
}
