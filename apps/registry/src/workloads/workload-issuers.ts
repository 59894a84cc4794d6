import { BoundedMap } from '@xylem/base';
import { createLocalJWKSet } from 'jose';
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose';
import * as z from 'zod';
import type { WorkloadRuleRecord } from './workload-records.ts';
import { providerUnavailable } from '../sso/oidc-error.ts';
import { ProviderHttpClient, describeProviderError } from '../sso/oidc-http.ts';

type KeySource = Pick<WorkloadRuleRecord, 'issuer' | 'jwks' | 'ca'>;

const CACHE_MS = 10 * 60_000;
/** The minimum interval between fetches. Anyone can cause a fetch by sending a token with an unknown key. */
const COOLDOWN_MS = 10_000;
/** How long cached keys remain usable while the issuer is unreachable. */
const MAX_STALE_MS = 60 * 60_000;
const MAX_SOURCES = 500;

const discovery = z.object({ issuer: z.string(), jwks_uri: z.url() });
const keySet = z.object({ keys: z.array(z.looseObject({})) });

/** The signing keys of one issuer, either pasted into a rule or fetched through OIDC discovery. */
export class IssuerKeys {
  readonly #source: KeySource;
  #cached: { readonly keys: JWTVerifyGetKey; readonly atMs: number } | undefined;
  #attempt: { readonly result: Promise<JWTVerifyGetKey>; readonly atMs: number } | undefined;

  constructor(source: KeySource) {
    this.#source = source;
    if (source.jwks !== '')
      this.#cached = { keys: createLocalJWKSet(JSON.parse(source.jwks) as JSONWebKeySet), atMs: 0 };
  }

  /**
   * Returns the keys. Rejects with an OidcError if they cannot be fetched.
   *
   * @param isKeyMissing Set if the cached keys did not verify a token, because the issuer may have rotated them.
   */
  async get(isKeyMissing = false): Promise<JWTVerifyGetKey> {
    const [cached, nowMs] = [this.#cached, performance.now()];
    if (cached !== undefined && (this.#source.jwks !== '' || (!isKeyMissing && nowMs - cached.atMs < CACHE_MS)))
      return cached.keys;
    if (this.#attempt === undefined || nowMs - this.#attempt.atMs > COOLDOWN_MS)
      this.#attempt = { result: this.#fetch(), atMs: nowMs };
    try {
      return await this.#attempt.result;
    } catch (error) {
      if (cached === undefined || isKeyMissing || nowMs - cached.atMs > MAX_STALE_MS) throw error;
      return cached.keys;
    }
  }

  async #fetch(): Promise<JWTVerifyGetKey> {
    const { issuer, ca } = this.#source;
    const http = new ProviderHttpClient(ca || undefined, '--ca-file in the workload rule');
    const read = async <Value>(purpose: string, url: string, shape: z.ZodType<Value>): Promise<Value> => {
      const response = await http.send({ purpose, url });
      const value = response.status === 200 ? shape.safeParse(response.json).data : undefined;
      if (value !== undefined) return value;
      const cause = response.status === 200 ? 'an invalid document' : describeProviderError(response);
      throw providerUnavailable(
        `the ${purpose} request returned ${cause}; check the rule's issuer, or use --jwks-file`,
      );
    };
    const metadata = await read(
      'discovery',
      `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`,
      discovery,
    );
    if (metadata.issuer !== issuer)
      throw providerUnavailable(`its discovery document names the issuer "${metadata.issuer}"`);
    const keys = createLocalJWKSet(await read('signing key', metadata.jwks_uri, keySet));
    this.#cached = { keys, atMs: performance.now() };
    return keys;
  }
}

/** Shares one `IssuerKeys` among the rules that have the same issuer and source of keys. */
export class IssuerKeyCache {
  readonly #sources = new BoundedMap<string, IssuerKeys>(MAX_SOURCES);

  of({ issuer, jwks, ca }: KeySource): IssuerKeys {
    const id = JSON.stringify([issuer, jwks, ca]);
    const keys = this.#sources.get(id) ?? new IssuerKeys({ issuer, jwks, ca });
    this.#sources.set(id, keys);
    return keys;
  }
}
