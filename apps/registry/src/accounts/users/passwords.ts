import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { BUSY_RETRY_MS } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { remainingRequestMs, waitFor } from '../../store/waits.ts';
import { UNUSABLE_HASH } from '../../store/records/user-record.ts';
import type { PasswordHash } from '../../store/records/user-record.ts';

/** OWASP's scrypt parameters for 32 MiB of memory. One hash takes about 250 ms of CPU time. */
const PASSWORD_COST = { N: 2 ** 15, r: 8, p: 3 } as const;

export type PasswordCost = Pick<PasswordHash, 'N' | 'r' | 'p'>;

const SALT_BYTES = 16;
const HASH_BYTES = 32;
/** Leaves two of libuv's four threads free for file I/O and DNS, and limits memory use to 64 MiB. */
const MAX_CONCURRENT = 2;
/** Each kind of caller has its own queue, so that a flood of logins cannot block administrators or known devices. */
const MAX_WAITING = { anonymous: 32, known: 256 } as const;
/**
 * Bounds on the time reserved for the work that follows hashing. The reserve is the duration of the last hash, clamped
 * to these bounds, because CPU contention slows both steps equally.
 */
const RESERVE_MS = { min: 500, max: 2_000 } as const;
/** Limit on scrypt's memory (128 * N * r bytes plus overhead). A record that needs more is rejected. */
const MAX_MEMORY_BYTES = 192 * 1024 * 1024;

/** A `known` caller has presented another credential, such as a login or an invitation, and is served first. */
type Caller = keyof typeof MAX_WAITING;

/**
 * Hashes passwords with scrypt outside the event loop, with bounded concurrency.
 *
 * A request that cannot wait any longer is refused with the reason `busy`, but its hash computation stays in the queue.
 * The client's next attempt receives the result, so a login succeeds even if one hash takes longer than the request
 * timeout.
 */
export class PasswordHasher {
  readonly #cost: PasswordCost;
  readonly #waiting: Readonly<Record<Caller, (() => void)[]>> = { anonymous: [], known: [] };
  /** Compared against when no password is stored, so that timing does not reveal whether a user exists. */
  readonly #dummyHash: PasswordHash;
  /** Hash computations whose request timed out, kept for the client's retry and keyed by an HMAC of their input. */
  readonly #unclaimed = new Map<string, Promise<PasswordHash>>();
  readonly #digestKey = randomBytes(HASH_BYTES);
  #running = 0;
  #lastHashMs = 0;

  constructor(cost: PasswordCost = PASSWORD_COST) {
    this.#cost = cost;
    const random = (bytes: number): string => randomBytes(bytes).toString('base64');
    this.#dummyHash = { ...cost, salt: random(SALT_BYTES), hash: random(HASH_BYTES) };
  }

  /** Rejects with a RegistryRequestError if the registry is busy or the password was decoded with the wrong encoding. */
  async hash(user: string, password: string): Promise<PasswordHash> {
    // A client may replace each byte that is not UTF-8 with U+FFFD, so different passwords would get the same hash.
    if (password.includes('\uFFFD'))
      throw new RegistryRequestError(
        'invalid',
        'invalid password: it is not UTF-8 text; save the password file as UTF-8',
      );
    const salt = randomBytes(SALT_BYTES).toString('base64');
    return this.#startOrResume([user, password], () => this.#derive(password, { ...this.#cost, salt }, 'known'));
  }

  /**
   * Returns a hash that no password matches. Registries of every format refuse to link a single sign-on account to a
   * user who has a password hash, so storing this hash reserves the user's name.
   */
  unusable(): PasswordHash {
    return { ...this.#cost, salt: randomBytes(SALT_BYTES).toString('base64'), hash: UNUSABLE_HASH };
  }

  /** Checks a password, taking the same time whether or not a hash is stored. Rejects if the registry is busy. */
  async matches(
    user: string,
    password: string,
    stored: PasswordHash | undefined,
    caller: Caller = 'anonymous',
  ): Promise<boolean> {
    const against = stored ?? this.#dummyHash;
    const expected = Buffer.from(against.hash, 'base64');
    const derived = await this.#startOrResume([user, password, against.salt], () =>
      this.#derive(password, against, caller),
    );
    return (
      timingSafeEqual(
        Buffer.from(derived.hash, 'base64'),
        expected.length === HASH_BYTES ? expected : randomBytes(HASH_BYTES),
      ) && stored !== undefined
    );
  }

  /**
   * @param input The cache key. It must include the user name: unknown users share a salt, so a cache hit would
   * otherwise reveal that a user does not exist.
   */
  async #startOrResume(input: readonly string[], start: () => Promise<PasswordHash>): Promise<PasswordHash> {
    const key = createHmac('sha256', this.#digestKey).update(JSON.stringify(input)).digest('base64');
    const hashing = this.#unclaimed.get(key) ?? start();
    const waitMs = (remainingRequestMs() ?? BUSY_RETRY_MS) - RESERVE_MS.min;
    // Give up before the request's deadline, so that a timed-out request makes no change. Only the enrolment API has a
    // deadline.
    const result = waitMs > 0 ? await waitFor('password hashing', withDeadline(hashing, waitMs)) : undefined;
    const reserveMs = Math.min(this.#lastHashMs, RESERVE_MS.max);
    if (result !== undefined && (remainingRequestMs() ?? Infinity) >= reserveMs) return result;
    if (!this.#unclaimed.has(key)) {
      this.#unclaimed.set(key, hashing);
      const forget = (): boolean => this.#unclaimed.delete(key);
      // Keep the result for all retries, not just the first, because a password change needs two hashes in one request.
      void hashing.then(() => setTimeout(forget, BUSY_RETRY_MS).unref(), forget);
    }
    throw busyError('the registry is busy, and could not hash the password in time');
  }

  async #derive(
    password: string,
    { N, r, p, salt }: Omit<PasswordHash, 'hash'>,
    caller: Caller,
  ): Promise<PasswordHash> {
    await this.#acquireSlot(caller);
    const startedAt = performance.now();
    try {
      const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
      // Normalize so that the same password matches regardless of the input method.
      const text = Buffer.from(password.normalize('NFC'), 'utf8');
      scrypt(text, Buffer.from(salt, 'base64'), HASH_BYTES, { N, r, p, maxmem: MAX_MEMORY_BYTES }, (error, key) => {
        if (error === null) resolve(key);
        else reject(error);
      });
      return { N, r, p, salt, hash: (await promise).toString('base64') };
    } finally {
      this.#lastHashMs = performance.now() - startedAt;
      // Pass the slot directly to the next waiting request, so that a newly arrived request cannot take it first.
      const next = this.#waiting.known.shift() ?? this.#waiting.anonymous.shift();
      if (next === undefined) this.#running -= 1;
      else next();
    }
  }

  async #acquireSlot(caller: Caller): Promise<void> {
    if (this.#running < MAX_CONCURRENT) {
      this.#running += 1;
      return;
    }
    const queue = this.#waiting[caller];
    if (queue.length >= MAX_WAITING[caller]) throw busyError('too many password checks are in progress');
    await new Promise<void>((resolve) => queue.push(resolve));
  }
}

function busyError(message: string): RegistryRequestError {
  return new RegistryRequestError('unavailable', message, 'try again', { reason: 'busy' });
}
