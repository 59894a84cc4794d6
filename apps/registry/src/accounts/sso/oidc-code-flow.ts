import { errorMessage } from '@xylem/base';
import type { SignOnFinishRequest } from '@xylem/api';
import * as oidc from 'openid-client';
import * as z from 'zod';
import { isSafeUrl } from '../../config/oidc-settings.ts';
import { authenticateClient } from './oidc-client-auth.ts';
import type { ClientCredential } from './oidc-client-auth.ts';
import { OidcError, loginRefused, providerUnavailable } from './oidc-error.ts';
import { describeProviderError } from './oidc-http.ts';
import type { ProviderHttpClient, ProviderResponse } from './oidc-http.ts';
import { TENANT_PLACEHOLDER } from './oidc-provider.ts';
import type { OidcProviderMetadata } from './oidc-provider.ts';

/** The parameters that a login's authorization request and code exchange share. */
interface CodeFlow {
  readonly metadata: OidcProviderMetadata;
  readonly clientId: string;
  readonly redirect: string;
  /** The PKCE code verifier. */
  readonly verifier: string;
}

interface Redemption extends CodeFlow {
  readonly response: SignOnFinishRequest['response'];
  readonly credential: ClientCredential | undefined;
  readonly signal: AbortSignal;
}

export interface Tokens {
  /** The ID token, which the caller must still verify. */
  readonly idToken: string;
  readonly accessToken: string;
  readonly scope: string | undefined;
}

const tokenResponse = z.looseObject({ id_token: z.string(), access_token: z.string() });

/** Returns the URL of an authorization request with PKCE. */
export async function buildAuthorizationUrl(flow: CodeFlow, parameters: Record<string, string>): Promise<string> {
  const { issuer, authorization_endpoint: endpoint } = flow.metadata;
  if (!endpoint || !isSafeUrl(endpoint)) throw providerUnavailable('it publishes no https authorization endpoint');
  return oidc.buildAuthorizationUrl(configure({ issuer, authorization_endpoint: endpoint }, flow.clientId), {
    ...parameters,
    redirect_uri: flow.redirect,
    code_challenge: await oidc.calculatePKCECodeChallenge(flow.verifier),
    code_challenge_method: 'S256',
  }).href;
}

/**
 * Checks who sent an authorization response (RFC 9207), and exchanges its code for tokens.
 *
 * The ID token bypasses openid-client, and the caller must pass it to IdTokenVerifier. The library compares `iss` with
 * one fixed issuer, which would refuse Entra's multi-tenant tokens and Google's form without a scheme.
 */
export async function redeemCode(http: ProviderHttpClient, redemption: Redemption): Promise<Tokens> {
  const { metadata, clientId, redirect, verifier, credential, signal } = redemption;
  const { code, iss, error: refusal, error_description: description } = redemption.response;
  if (refusal === 'access_denied' && !description)
    throw loginRefused('the login was cancelled or denied at the OpenID provider; log in again');
  if (refusal !== undefined)
    throw loginRefused(`the OpenID provider refused the login: ${[refusal, description].filter(Boolean).join(': ')}`);
  if (!code) throw loginRefused('the OpenID provider returned no authorization code; log in again');
  const url = metadata.token_endpoint ?? '';
  if (!isSafeUrl(url)) throw providerUnavailable('its token endpoint is not served over https');
  const server = {
    // A multi-tenant endpoint returns the user's tenant as `iss`. Accept it here; the tenant is checked in the ID
    // token.
    issuer: iss && metadata.issuer.includes(TENANT_PLACEHOLDER) ? iss : metadata.issuer,
    token_endpoint: url,
    authorization_response_iss_parameter_supported: metadata.authorization_response_iss_parameter_supported === true,
  };
  const supported = metadata.token_endpoint_auth_methods_supported ?? [];
  const config = configure(server, clientId, authenticateClient(credential, url, supported));
  let idToken: string | undefined;
  config[oidc.customFetch] = async (_url, { headers, body }) => {
    const form = new URLSearchParams(body as URLSearchParams);
    // Restore the exact redirect URI. The library normalizes it, but providers compare it textually with the
    // authorization request's.
    form.set('redirect_uri', redirect);
    const sent = { ...headers, 'user-agent': 'xylem' };
    const response = await http.send({ purpose: 'token', url, headers: sent, body: form.toString(), signal });
    const { id_token: received, ...members } = readTokenResponse(response);
    idToken = received;
    // Some providers omit the token type, or send null or an empty string for a field that has no value.
    const present = Object.entries(members).filter(([, value]) => value !== null && value !== '');
    return Response.json({ token_type: 'bearer', ...Object.fromEntries(present) });
  };
  const callback = new URL(`?${new URLSearchParams({ code, ...(iss && { iss }) }).toString()}`, redirect);
  try {
    const granted = await oidc.authorizationCodeGrant(config, callback, { pkceCodeVerifier: verifier });
    return { idToken: idToken ?? '', accessToken: granted.access_token, scope: granted.scope };
  } catch (error) {
    if (!(error instanceof oidc.ClientError)) throw error;
    if (error.cause instanceof OidcError) throw error.cause;
    // The library's error is not kept as the cause, because it holds the tokens.
    if (idToken !== undefined) throw providerUnavailable(`its token response is invalid: ${errorMessage(error.cause)}`);
    if (error.code !== 'OAUTH_INVALID_RESPONSE') throw error;
    throw loginRefused('the authorization response does not name oidc.issuer as its issuer; log in again');
  }
}

function configure(server: oidc.ServerMetadata, clientId: string, auth?: oidc.ClientAuth): oidc.Configuration {
  const config = new oidc.Configuration(server, clientId, undefined, auth);
  // oxlint-disable-next-line typescript/no-deprecated -- isSafeUrl() has admitted plain HTTP only on loopback.
  oidc.allowInsecureRequests(config);
  return config;
}

function readTokenResponse(response: ProviderResponse): z.output<typeof tokenResponse> {
  const tokens = tokenResponse.safeParse(response.json).data;
  if (response.status === 200 && tokens !== undefined) return tokens;
  if (response.status === 200) throw providerUnavailable('its token response has no ID token or no access token');
  const cause = describeProviderError(response);
  if (response.status >= 500 || response.status === 429)
    throw providerUnavailable(`the token request failed: ${cause}`);
  const isClientError = /^(?:invalid|unauthorized)_client/.test(cause);
  const subject = isClientError ? "the registry's client ID or secret" : 'the login';
  throw loginRefused(`the OpenID provider refused ${subject}: ${cause}`);
}
