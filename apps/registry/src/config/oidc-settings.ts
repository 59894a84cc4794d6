import { createRemoteJWKSet } from 'jose';
import type { JWTVerifyGetKey } from 'jose';
import * as z from 'zod';

/** The OpenID provider is unreachable or misconfigured. The message is a single line. */
export class OidcProviderError extends Error {
  constructor(detail: string, options?: ErrorOptions) {
    super(`the OpenID provider cannot be used: ${detail}`, options);
    this.name = 'OidcProviderError';
  }
}

/** The parts of a provider's discovery document that the registry uses. */
export interface OidcProviderMetadata {
  readonly issuer: string;
  readonly keys: JWTVerifyGetKey;
}

const FETCH_MS = 5_000;
/** Cache lifetime of discovery results and keys. An unknown key ID causes a refetch at most once per cooldown. */
const CACHE_MS = 600_000;
const COOLDOWN_MS = 30_000;

const discovery = z.object({ issuer: z.string(), jwks_uri: z.url() });

/** Reports whether a URL uses HTTPS, or HTTP to a loopback address. */
export function isSafeUrl(text: string): boolean {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || url.username !== '' || url.hash !== '') return false;
  if (url.protocol === 'https:') return true;
  return url.protocol === 'http:' && ['localhost', '127.0.0.1', '[::1]'].includes(url.hostname);
}

/** Discovers and caches an OpenID provider's signing keys. */
export class OidcProvider {
  readonly #issuer: string;
  #cached: { readonly metadata: OidcProviderMetadata; readonly untilMs: number } | undefined;
  #pending: Promise<OidcProviderMetadata> | undefined;

  constructor(issuer: string) {
    this.#issuer = issuer;
  }

  /** Returns the provider's metadata. Concurrent calls share one request. Rejects with a OidcProviderError. */
  async metadata(): Promise<OidcProviderMetadata> {
    if (this.#cached !== undefined && performance.now() < this.#cached.untilMs) return this.#cached.metadata;
    this.#pending ??= this.#discover().finally(() => {
      this.#pending = undefined;
    });
    return this.#pending;
  }

  async #discover(): Promise<OidcProviderMetadata> {
    const base = this.#issuer.replace(/\/$/, '');
    // Do not follow redirects, which could lead to an arbitrary host.
    const options = { signal: AbortSignal.timeout(FETCH_MS), redirect: 'error' } as const;
    const response = await fetch(`${base}/.well-known/openid-configuration`, options).catch((cause: unknown) => {
      throw new OidcProviderError('the discovery request failed', { cause });
    });
    if (response.status !== 200) throw new OidcProviderError(`discovery returned HTTP ${response.status}`);
    const parsed = discovery.safeParse(await response.json().catch(() => undefined));
    if (!parsed.success) throw new OidcProviderError('discovery returned an invalid document');
    const { issuer, jwks_uri: jwks } = parsed.data;
    if (issuer !== this.#issuer)
      throw new OidcProviderError('the issuer in its discovery document does not match oidc.issuer');
    if (!isSafeUrl(jwks)) throw new OidcProviderError('its keys are not served over https');
    const keys = createRemoteJWKSet(new URL(jwks), {
      timeoutDuration: FETCH_MS,
      cooldownDuration: COOLDOWN_MS,
      cacheMaxAge: CACHE_MS,
    });
    const metadata = { issuer, keys };
    this.#cached = { metadata, untilMs: performance.now() + CACHE_MS };
    return metadata;
  }
}
