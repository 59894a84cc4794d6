import { BoundedMap } from '@xylem/base/bounded-map';
import type { JSONWebKeySet } from 'jose';
import * as z from 'zod';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';
import { providerUnavailable } from '../sso/oidc-error.ts';
import { ProviderHttpClient, discoveryUrl } from '../sso/oidc-http.ts';
import { SigningKeys, keySet } from '../sso/signing-keys.ts';

type KeySource = Pick<WorkloadRuleRecord, 'issuer' | 'jwks' | 'ca'>;

/** The minimum interval between fetches. Anyone can cause a fetch by sending a token with an unknown key. */
const COOLDOWN_MS = 10_000;
/** How long cached keys remain usable while the issuer is unreachable. */
const MAX_STALE_MS = 60 * 60_000;
const MAX_SOURCES = 500;
/** The Kubernetes API server responds with 406 to a key request that does not accept `application/jwk-set+json`. */
const ACCEPT = 'application/json, application/jwk-set+json';

const discovery = z.object({ issuer: z.string(), jwks_uri: z.url() });

/** Shares one `SigningKeys` among the rules that have the same issuer and source of keys. */
export class IssuerKeyCache {
  readonly #sources = new BoundedMap<string, SigningKeys>(MAX_SOURCES);

  of({ issuer, jwks, ca }: KeySource): SigningKeys {
    const id = JSON.stringify([issuer, jwks, ca]);
    const limits = { cooldownMs: COOLDOWN_MS, maxStaleMs: MAX_STALE_MS };
    const keys = this.#sources.get(id) ?? new SigningKeys(() => readKeys({ issuer, jwks, ca }), limits);
    this.#sources.set(id, keys);
    return keys;
  }
}

/** Returns the keys that were pasted into a rule, or else fetches them through OIDC discovery. */
async function readKeys({ issuer, jwks, ca }: KeySource): Promise<JSONWebKeySet> {
  if (jwks !== '') return JSON.parse(jwks) as JSONWebKeySet;
  const http = new ProviderHttpClient(ca || undefined, '--ca-file in the workload rule');
  const read = <Value>(purpose: string, url: string, schema: z.ZodType<Value>): Promise<Value> =>
    http.readDocument(
      { purpose, url, headers: { accept: ACCEPT } },
      schema,
      (cause = 'an invalid document') =>
        `the ${purpose} request returned ${cause}; check the rule's issuer, or use --jwks-file`,
    );
  const metadata = await read('discovery', discoveryUrl(issuer), discovery);
  if (metadata.issuer !== issuer)
    throw providerUnavailable(`its discovery document names the issuer "${metadata.issuer}"`);
  return read('signing key', metadata.jwks_uri, keySet);
}
