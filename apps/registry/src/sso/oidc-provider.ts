import { createLocalJWKSet } from 'jose';
import type { JWTVerifyGetKey } from 'jose';
import * as z from 'zod';
import type { OidcSettings } from '../config/oidc-settings.ts';
import { providerUnavailable } from './oidc-error.ts';
import { describeProviderError } from './oidc-http.ts';
import type { ProviderHttpClient } from './oidc-http.ts';

/** Microsoft Entra ID's multi-tenant endpoints publish an issuer with this placeholder. */
export const TENANT_PLACEHOLDER = '{tenantid}';

const CACHE_MS = 600_000;

const discovery = z.object({
  issuer: z.string(),
  jwks_uri: z.url(),
  authorization_endpoint: z.string().nullish(),
  token_endpoint: z.string().nullish(),
  userinfo_endpoint: z.string().nullish(),
  token_endpoint_auth_methods_supported: z.array(z.string()).nullish(),
  authorization_response_iss_parameter_supported: z.boolean().nullish(),
  /** The host of Microsoft Graph in the provider's cloud. Only Microsoft Entra ID sends this field. */
  msgraph_host: z.string().nullish(),
  /** Only Active Directory Federation Services sends this. */
  access_token_issuer: z.string().nullish(),
});
const keySet = z.object({ keys: z.array(z.looseObject({})) });

/** The parts of a provider's discovery document that the registry uses. */
export type OidcProviderMetadata = z.output<typeof discovery>;

/** Fetches and caches a provider's discovery document and signing keys. Methods reject with an OidcError. */
export class OidcProvider {
  readonly #settings: OidcSettings;
  readonly #http: ProviderHttpClient;
  readonly #metadata = new CachedFetch(() => this.#discover());
  readonly #keys = new CachedFetch(() => this.#fetchKeys());

  constructor(settings: OidcSettings, http: ProviderHttpClient) {
    this.#settings = settings;
    this.#http = http;
  }

  metadata(): Promise<OidcProviderMetadata> {
    return this.#metadata.get(CACHE_MS);
  }

  /** Returns the signing keys, fetching them again if the cached ones are older than `maxAgeMs`. */
  keys(maxAgeMs = CACHE_MS): Promise<JWTVerifyGetKey> {
    return this.#keys.get(maxAgeMs);
  }

  async #discover(): Promise<OidcProviderMetadata> {
    const url = `${this.#settings.issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
    const response = await this.#http.send({ purpose: 'discovery', url });
    if (response.status !== 200)
      throw providerUnavailable(`OIDC discovery returned ${describeProviderError(response)}; check oidc.issuer`);
    const metadata = discovery.safeParse(response.json).data;
    if (metadata === undefined)
      throw providerUnavailable('OIDC discovery returned an invalid document; check oidc.issuer');
    checkIssuer(metadata.issuer, this.#settings);
    return metadata;
  }

  async #fetchKeys(): Promise<JWTVerifyGetKey> {
    const response = await this.#http.send({ purpose: 'signing key', url: (await this.metadata()).jwks_uri });
    const keys = keySet.safeParse(response.json).data;
    if (response.status === 200 && keys !== undefined) return createLocalJWKSet(keys);
    const cause = response.status === 200 ? 'the key set is invalid' : describeProviderError(response);
    throw providerUnavailable(`cannot read its signing keys: ${cause}`);
  }
}

/** Checks the published issuer against the configured one (OpenID Connect Discovery 4.3). */
function checkIssuer(published: string, { issuer, tenants }: OidcSettings): void {
  if (published === issuer) return;
  if (!['organizations', 'common'].some((alias) => published.replace(TENANT_PLACEHOLDER, alias) === issuer))
    throw providerUnavailable(`its discovery document names the issuer "${published}"; set oidc.issuer to that value`);
  if (tenants === undefined)
    throw providerUnavailable('oidc.issuer admits every Entra tenant; put your tenant ID in it, or set oidc.tenants');
}

/** Caches the last successful result of a fetch. Concurrent callers share one request. */
class CachedFetch<Value> {
  readonly #fetch: () => Promise<Value>;
  #cached: { readonly value: Value; readonly atMs: number } | undefined;
  #pending: Promise<Value> | undefined;

  constructor(fetch: () => Promise<Value>) {
    this.#fetch = fetch;
  }

  async get(maxAgeMs: number): Promise<Value> {
    if (this.#cached !== undefined && performance.now() - this.#cached.atMs < maxAgeMs) return this.#cached.value;
    this.#pending ??= this.#refresh();
    return this.#pending;
  }

  async #refresh(): Promise<Value> {
    try {
      const value = await this.#fetch();
      this.#cached = { value, atMs: performance.now() };
      return value;
    } finally {
      this.#pending = undefined;
    }
  }
}
