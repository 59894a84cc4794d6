/** The cache of an issuer's signing keys, for single sign-on and for workloads. */
import { createLocalJWKSet, errors, jwtVerify } from 'jose';
import type { JSONWebKeySet, JWTPayload, JWTVerifyGetKey, JWTVerifyOptions } from 'jose';
import * as z from 'zod';

const CACHE_MS = 600_000;
/** Only asymmetric algorithms are accepted, which rules out `none` and signatures made with a client secret. */
const ALGORITHMS = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [`${family}256`, `${family}384`, `${family}512`]),
  'EdDSA',
  'Ed25519',
];

export const keySet = z.object({ keys: z.array(z.looseObject({})) });

/** Caches the last successful result of a fetch. Concurrent callers share one request. */
export class CachedFetch<Value> {
  readonly #fetch: () => Promise<Value>;
  readonly #cooldownMs: number;
  #cached: { readonly value: Value; readonly atMs: number } | undefined;
  #attempt: { readonly result: Promise<Value>; readonly atMs: number } | undefined;
  #isPending = false;

  /**
   * @param cooldownMs The minimum interval between fetches. Calls within this interval get the outcome of the last
   * fetch.
   */
  constructor(fetch: () => Promise<Value>, cooldownMs = 0) {
    this.#fetch = fetch;
    this.#cooldownMs = cooldownMs;
  }

  /**
   * Fetches unless the cached value is younger than `maxAgeMs`. If the fetch fails, returns a cached value younger than
   * `maxStaleMs`.
   */
  async get({ maxAgeMs = CACHE_MS, maxStaleMs = 0 } = {}): Promise<Value> {
    const [cached, nowMs] = [this.#cached, performance.now()];
    if (cached !== undefined && nowMs - cached.atMs < maxAgeMs) return cached.value;
    if (this.#attempt === undefined || (!this.#isPending && nowMs - this.#attempt.atMs >= this.#cooldownMs))
      this.#attempt = { result: this.#refresh(), atMs: nowMs };
    return this.#attempt.result.catch((error: unknown) => {
      if (cached === undefined || nowMs - cached.atMs >= maxStaleMs) throw error;
      return cached.value;
    });
  }

  async #refresh(): Promise<Value> {
    this.#isPending = true;
    const value = await this.#fetch().finally(() => (this.#isPending = false));
    this.#cached = { value, atMs: performance.now() };
    return value;
  }
}

export class SigningKeys {
  readonly #keys: CachedFetch<JWTVerifyGetKey>;
  readonly #maxStaleMs: number;

  constructor(fetch: () => Promise<JSONWebKeySet>, { cooldownMs = 0, maxStaleMs = 0 } = {}) {
    this.#keys = new CachedFetch(async () => createLocalJWKSet(await fetch()), cooldownMs);
    this.#maxStaleMs = maxStaleMs;
  }

  /**
   * Rejects with the error from the JWT library or from fetching the keys. If no cached key matches, the issuer may
   * have rotated its keys, so they are fetched again unless the cache is younger than `maxAgeMs`.
   */
  async verify(token: string, checks: JWTVerifyOptions, maxAgeMs = 0): Promise<JWTPayload> {
    const options = { ...checks, algorithms: ALGORITHMS };
    try {
      return await verifyWithAnyKey(token, await this.#keys.get({ maxStaleMs: this.#maxStaleMs }), options);
    } catch (error) {
      if (!isUnknownKey(error)) throw error;
      return verifyWithAnyKey(token, await this.#keys.get({ maxAgeMs }), options);
    }
  }
}

export function isUnknownKey(error: unknown): boolean {
  return error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed;
}

/** Verifies a JWT. A token without a key ID may match several keys, each of which is tried. */
async function verifyWithAnyKey(token: string, keys: JWTVerifyGetKey, options: JWTVerifyOptions): Promise<JWTPayload> {
  try {
    return (await jwtVerify(token, keys, options)).payload;
  } catch (error) {
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
    for await (const key of error) {
      try {
        return (await jwtVerify(token, key, options)).payload;
      } catch (failure) {
        if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure;
      }
    }
    throw new errors.JWSSignatureVerificationFailed();
  }
}
