import type { JSONWebKeySet } from 'jose';
import * as z from 'zod';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { providerUnavailable } from './oidc-error.ts';
import { discoveryUrl } from './oidc-http.ts';
import type { ProviderHttpClient } from './oidc-http.ts';
import { CachedFetch, SigningKeys, keySet } from './signing-keys.ts';

/** Microsoft Entra ID's multi-tenant endpoints publish an issuer with this placeholder. */
export const TENANT_PLACEHOLDER = '{tenantid}';

const discovery = z.object({
  issuer: z.string(),
  jwks_uri: z.url(),
  authorization_endpoint: z.string().nullish(),
  token_endpoint: z.string().nullish(),
  userinfo_endpoint: z.string().nullish(),
  token_endpoint_auth_methods_supported: z.array(z.string()).nullish(),
  claims_supported: z.array(z.string()).nullish().catch(undefined),
  authorization_response_iss_parameter_supported: z.boolean().nullish(),
  /** The host of Microsoft Graph in the provider's cloud. Only Microsoft Entra ID sends this field. */
  msgraph_host: z.string().nullish(),
  /** Only Active Directory Federation Services sends this. */
  access_token_issuer: z.string().nullish(),
});

/** The parts of a provider's discovery document that the registry uses. */
export type OidcProviderMetadata = z.output<typeof discovery>;

/** Fetches and caches a provider's discovery document and signing keys. Methods reject with an OidcError. */
export class OidcProvider {
  readonly keys = new SigningKeys(() => this.#fetchKeys());
  readonly #settings: OidcSettings;
  readonly #http: ProviderHttpClient;
  readonly #metadata = new CachedFetch(() => this.#discover());

  constructor(settings: OidcSettings, http: ProviderHttpClient) {
    this.#settings = settings;
    this.#http = http;
  }

  metadata(): Promise<OidcProviderMetadata> {
    return this.#metadata.get();
  }

  async #discover(): Promise<OidcProviderMetadata> {
    const request = { purpose: 'discovery', url: discoveryUrl(this.#settings.issuer) };
    const explain = (cause = 'an invalid document'): string => `OIDC discovery returned ${cause}; check oidc.issuer`;
    const metadata = await this.#http.readDocument(request, discovery, explain);
    checkIssuer(metadata.issuer, this.#settings);
    return metadata;
  }

  async #fetchKeys(): Promise<JSONWebKeySet> {
    const explain = (cause = 'the key set is invalid'): string => `cannot read its signing keys: ${cause}`;
    const { jwks_uri: url } = await this.metadata();
    const headers = { accept: 'application/json, application/jwk-set+json' };
    return this.#http.readDocument({ purpose: 'signing key', url, headers }, keySet, explain);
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
