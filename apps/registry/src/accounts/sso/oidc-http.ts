import { parseJson } from '@xylem/base';
import { createProxiedFetch, describeFetchFailure, directFetch, isUntrustedCaFailure, readBody } from '@xylem/net';
import * as z from 'zod';
import { isSafeUrl } from '../../config/oidc-settings.ts';
import { providerUnavailable } from './oidc-error.ts';

export interface ProviderRequest {
  /** Names the request in error messages, such as `discovery`. */
  readonly purpose: string;
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** A request with a body is a POST. */
  readonly body?: string;
  /** Aborts the request before its timeout expires. */
  readonly signal?: AbortSignal;
}

export interface ProviderResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
  /** The parsed body, or undefined if it is not JSON. */
  readonly json: unknown;
}

const TIMEOUT_MS = 5_000;
/** Maximum response size. It fits 11,000 group IDs, the most that Microsoft Graph returns. */
const MAX_RESPONSE_BYTES = 1_048_576;

/** Sends requests to an OpenID provider, through HTTPS_PROXY if it applies. Redirects are never followed. */
export class ProviderHttpClient {
  readonly #fetch: typeof fetch;
  readonly #caSetting: string;

  /**
   * @param ca PEM certificates to trust in addition to the default CAs.
   * @param caSetting The setting that supplies `ca`, for error messages.
   */
  constructor(ca: string | undefined, caSetting = 'oidc.caFile') {
    this.#caSetting = caSetting;
    this.#fetch = createProxiedFetch({ extraCa: ca });
  }

  /** Resolves with the response, whatever its HTTP status. Rejects with an OidcError if no response is received. */
  async send({ purpose, url: address, headers, body, signal: outer }: ProviderRequest): Promise<ProviderResponse> {
    if (!isSafeUrl(address)) throw providerUnavailable(`its ${purpose} endpoint is not served over https`);
    const url = new URL(address);
    const signal = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(outer === undefined ? [] : [outer])]);
    // Plain HTTP is allowed only to a loopback address, which a proxy could not reach.
    const send = url.protocol === 'http:' ? directFetch : this.#fetch;
    try {
      const response = await send(`${url.origin}${url.pathname}${url.search}`, {
        method: body === undefined ? 'GET' : 'POST',
        // Never reuse connections. An idle connection may have been dropped, and a request with a single-use code
        // cannot be retried.
        headers: { accept: 'application/json', 'user-agent': 'xylem', connection: 'close', ...headers },
        body: body ?? null,
        redirect: 'manual',
        signal,
      });
      const text = new TextDecoder().decode(await readBody(response.body, MAX_RESPONSE_BYTES));
      return { status: response.status, headers: Object.fromEntries(response.headers), text, json: parseJson(text) };
    } catch (error) {
      const cause = signal.aborted ? `${url.host} did not respond in time` : describeFetchFailure(error);
      const remedy = isUntrustedCaFailure(error) ? `; set ${this.#caSetting}` : '';
      throw providerUnavailable(`the ${purpose} request failed: ${cause}${remedy}`, error);
    }
  }

  /**
   * Resolves with the JSON body of a successful response.
   *
   * @param explain Builds the error message. It receives the provider's explanation, or undefined if the body does not
   * match the schema.
   */
  async readDocument<Value>(
    asked: ProviderRequest,
    schema: z.ZodType<Value>,
    explain: (cause?: string) => string,
  ): Promise<Value> {
    const response = await this.send(asked);
    if (response.status !== 200) throw providerUnavailable(explain(describeProviderError(response)));
    const value = schema.safeParse(response.json).data;
    if (value === undefined) throw providerUnavailable(explain());
    return value;
  }
}

export function discoveryUrl(issuer: string): string {
  return `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
}

const oauthError = z.object({ error: z.string(), error_description: z.string().nullish() });
const graphError = z.object({ error: z.object({ code: z.string(), message: z.string() }) });

/** Returns the provider's own explanation of an error response, or else its HTTP status. */
export function describeProviderError({ status, headers, json }: ProviderResponse): string {
  const oauth = oauthError.safeParse(json).data;
  if (oauth !== undefined) return [oauth.error, oauth.error_description].filter(Boolean).join(': ');
  const graph = graphError.safeParse(json).data?.error;
  if (graph !== undefined) return `${graph.code}: ${graph.message}`;
  // A userinfo endpoint reports errors in this header (RFC 6750, section 3).
  const [, description] = /error_description="([^"]*)"/.exec(headers['www-authenticate'] ?? '') ?? [];
  return description === undefined ? `HTTP ${status}` : `HTTP ${status}: ${description}`;
}
