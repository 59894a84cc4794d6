/** An app's side of OpenID Connect, with openid-client. The web UI's part is played with an access token. */
import { request } from 'node:https';
import { buffer } from 'node:stream/consumers';
import * as openid from 'openid-client';

/** The output of `xylem apps openid add --json`. */
export interface ClientSettings {
  readonly issuer: string;
  readonly clientId: string;
  readonly clientSecret: string;
  readonly redirectUris: readonly string[];
}

export interface AuthorizationAnswer {
  readonly status: number;
  readonly outcome?: string;
  readonly location?: string;
  readonly needsConsent?: boolean;
  readonly detail?: string;
  readonly error?: string;
  readonly code?: string;
}

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | URLSearchParams | undefined;
}

/** Like `fetch`, but sends every request to one root proxy (host:port), and accepts its self-signed certificate. */
export function fetchThrough(
  address: string,
  url: string,
  { method, headers, body }: RequestOptions = {},
): Promise<Response> {
  const { host, pathname, search } = new URL(url);
  const type = body instanceof URLSearchParams && { 'content-type': 'application/x-www-form-urlencoded' };
  const options = { method, headers: { host, ...type, ...headers }, rejectUnauthorized: false };
  return new Promise((resolve, reject) => {
    const sent = request(`https://${address}${pathname}${search}`, options, (response) => {
      const init = { status: response.statusCode ?? 0, headers: response.headers as Record<string, string> };
      buffer(response).then((bytes) => resolve(new Response(bytes, init)), reject);
    });
    sent.on('error', reject).end(body?.toString());
  });
}

/** Discovers the provider through a root proxy. The client verifies the signature of every ID token. */
export async function discover(
  address: string,
  { issuer, clientId, clientSecret }: ClientSettings,
  authenticate = openid.ClientSecretBasic,
): Promise<openid.Configuration> {
  return openid.discovery(new URL(issuer), clientId, undefined, authenticate(clientSecret), {
    [openid.customFetch]: (url, options) => fetchThrough(address, url, options as RequestOptions),
    execute: [openid.enableNonRepudiationChecks],
  });
}

/** Makes the web UI's call for an authorization request. An empty token stands for a browser that is signed out. */
export async function authorize(
  address: string,
  accessToken: string,
  params: URLSearchParams | Readonly<Record<string, string>>,
  isFresh = false,
): Promise<AuthorizationAnswer> {
  const origin = `https://${address}`;
  const response = await fetchThrough(
    address,
    `${origin}/api/openid/authorize${accessToken === '' ? '-signed-out' : ''}`,
    {
      method: 'POST',
      headers: { origin, ...(accessToken !== '' && { authorization: `Bearer ${accessToken}` }) },
      body: JSON.stringify({ query: new URLSearchParams(params).toString(), isFresh }),
    },
  );
  return { status: response.status, ...((await response.json()) as object) };
}
