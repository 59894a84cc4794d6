import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { RegistryRequestError } from '@xylem/operations/errors';
import { hasRequestTimedOut, waitFor } from '../store/waits.ts';
import { UNUSABLE_HASH } from './user-record.ts';
import type { PasswordHash } from './user-record.ts';

/** OWASP's scrypt parameters for 32 MiB of memory. One hash takes about 250 ms of CPU time. */
const PASSWORD_COST = { N: 2 ** 15, r: 8, p: 3 } as const;

export type PasswordCost = Pick<PasswordHash, 'N' | 'r' | 'p'>;

const SALT_BYTES = 16;
const HASH_BYTES = 32;
/** Leaves two of libuv's four threads free for file I/O and DNS, and limits memory use to 64 MiB. */
const MAX_CONCURRENT = 2;
/** At 250 ms per hash, the last queued request waits 4 s, which is less than the client's timeout. */
const MAX_WAITING = 32;
/** Limit on scrypt's memory (128 * N * r bytes plus overhead). A record that needs more is rejected. */
const MAX_MEMORY_BYTES = 192 * 1024 * 1024;

/** Hashes passwords with scrypt outside the event loop, a bounded number at a time. */
export class PasswordHasher {
  readonly #cost: PasswordCost;
  readonly #waiting: (() => void)[] = [];
  /** Compared against when no password is stored, so that timing does not reveal whether a user exists. */
  readonly #dummyHash: PasswordHash;
  #running = 0;

  constructor(cost: PasswordCost = PASSWORD_COST) {
    this.#cost = cost;
    const random = (bytes: number): string => randomBytes(bytes).toString('base64');
    this.#dummyHash = { ...cost, salt: random(SALT_BYTES), hash: random(HASH_BYTES) };
  }

  /** Rejects with a RegistryRequestError if the queue is full or the password was decoded with the wrong encoding. */
  async hash(password: string): Promise<PasswordHash> {
    // Older clients replace each byte that is not UTF-8 with U+FFFD, so different passwords would get the same hash.
    if (password.includes('\uFFFD'))
      throw new RegistryRequestError(
        'invalid',
        'invalid password: it is not UTF-8 text; save the password file as UTF-8',
      );
    const salt = randomBytes(SALT_BYTES);
    const hash = await waitFor('password hashing', this.#derive(password, salt, this.#cost));
    // Storing it now would end the user's logins after they were told that the change had failed.
    if (hasRequestTimedOut())
      throw new RegistryRequestError('unavailable', 'password hashing took too long', 'try again');
    return { ...this.#cost, salt: salt.toString('base64'), hash: hash.toString('base64') };
  }

  /**
   * Returns a hash that no password matches. Registries of every format refuse to link a single sign-on account to a
   * user who has a password hash, so storing this hash reserves the user's name.
   */
  unusable(): PasswordHash {
    return { ...this.#cost, salt: randomBytes(SALT_BYTES).toString('base64'), hash: UNUSABLE_HASH };
  }

  /**
   * Checks a password, taking the same time whether or not a hash is stored. Rejects if the queue is full, unless
   * `first` is set, which puts the request at the front of the queue.
   */
  async matches(password: string, stored: PasswordHash | undefined, first = false): Promise<boolean> {
    const against = stored ?? this.#dummyHash;
    const expected = Buffer.from(against.hash, 'base64');
    const salt = Buffer.from(against.salt, 'base64');
    const derived = await waitFor('password hashing', this.#derive(password, salt, against, first));
    return (
      timingSafeEqual(derived, expected.length === HASH_BYTES ? expected : randomBytes(HASH_BYTES)) &&
      stored !== undefined
    );
  }

  async #derive(password: string, salt: Buffer, { N, r, p }: PasswordCost, first = false): Promise<Buffer> {
    await this.#acquireSlot(first);
    try {
      const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
      // Normalize so that the same password matches regardless of the input method.
      const text = Buffer.from(password.normalize('NFC'), 'utf8');
      scrypt(text, salt, HASH_BYTES, { N, r, p, maxmem: MAX_MEMORY_BYTES }, (error, key) => {
        if (error === null) resolve(key);
        else reject(error);
      });
      return await promise;
    } finally {
      this.#running -= 1;
      this.#waiting.shift()?.();
    }
  }

  async #acquireSlot(first: boolean): Promise<void> {
    if (this.#running >= MAX_CONCURRENT) {
      if (!first && this.#waiting.length >= MAX_WAITING)
        throw new RegistryRequestError('unavailable', 'too many password checks are in progress', 'try again');
      await new Promise<void>((resolve) => (first ? this.#waiting.unshift(resolve) : this.#waiting.push(resolve)));
    }
    this.#running += 1;
  }
}
