/** Decides where a browser may go after a sign-out that an app has started (OpenID Connect RP-Initiated Logout). */
import type { JWK } from 'jose';
import * as z from 'zod';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { Issuers } from './issuers.ts';
import { formatAppOrigin, resolveRedirect } from './redirect-uris.ts';

const hintClaims = z.object({ aud: z.string() });

/** Returns the client that a request names, or an empty string. An expired ID token still names its client. */
export async function readClientId(params: URLSearchParams, keys: readonly JWK[]): Promise<string> {
  const [hint, clientId] = [params.get('id_token_hint'), params.get('client_id') ?? ''];
  if (!hint) return clientId;
  const { compactVerify, createLocalJWKSet } = await import('jose');
  const published = keys.map(({ kid = '', n = '', e = '' }) => ({ kty: 'RSA', kid, n, e }));
  const audience = await compactVerify(hint, createLocalJWKSet({ keys: published }), { algorithms: ['RS256'] })
    .then(({ payload }) => hintClaims.parse(JSON.parse(Buffer.from(payload).toString())).aud)
    .catch(() => '');
  return clientId === '' || clientId === audience ? audience : '';
}

/** Returns the return address with its `state`, if it is the app's front page or one of its redirect addresses. */
export function findReturnAddress(
  params: URLSearchParams,
  { host, redirectUris }: Pick<OpenIdClientRecord, 'host' | 'redirectUris'>,
  issuers: Issuers,
): string | undefined {
  const origin = formatAppOrigin(host, issuers.current);
  const registered = { host, redirectUris: [...redirectUris, origin, `${origin}/`] };
  const address = resolveRedirect(params.get('post_logout_redirect_uri') ?? '', registered, issuers);
  if (address === undefined) return undefined;
  const [url, state] = [new URL(address), params.get('state')];
  if (state) url.searchParams.set('state', state);
  return url.href;
}
