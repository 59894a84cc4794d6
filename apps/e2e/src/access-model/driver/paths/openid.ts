/** Plays the first app as an OpenID client. A sign-in is open while both its refresh token and userinfo work. */
import assert from 'node:assert/strict';
import { AdminService, admin } from '@xylem/wire/admin';
import * as openid from 'openid-client';
import * as z from 'zod';
import { authorize, discover, fetchThrough } from '../../../openid/relying-party.ts';
import { BRIEFLY } from '../../oracle/steps.ts';
import type { Actions, Attempt } from '../../oracle/steps.ts';
import { refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import { BRIEF_APPROVAL_MS } from '../deployment.ts';
import type { ModelDeployment } from '../deployment.ts';
import { APP_HOSTS } from '../policy-text.ts';

const claimsSchema = z.object({ sub: z.string(), name: z.string(), groups: z.array(z.string()) });
const renewalSchema = z.object({ refresh_token: z.string().optional() });
const keyId = z.object({ kid: z.string() });
const keySet = z.object({ keys: z.array(keyId) });

const formatRedirect = (name: string): string => `https://${APP_HOSTS.first}/${name}`;
const formatIssuer = ({ root }: ModelDeployment): string => `https://${root}/openid`;

export async function putClient(
  { registry, openId }: ModelDeployment,
  action: Actions['setClient'],
  isUpdate: boolean,
): Promise<void> {
  const hasNoSecret = 'hasNoSecret' in action;
  const change =
    'redirects' in action
      ? { redirectUris: action.redirects.map(formatRedirect) }
      : { replacesSecret: !hasNoSecret, hasNoSecret };
  const request = admin.PutOpenIdClientRequest.fromPartial({ host: APP_HOSTS.first, isUpdate, ...change });
  const { secret } = await registry.call(AdminService.putOpenIdClient, request);
  if (secret !== '' || (hasNoSecret && openId.secrets.at(-1) !== '')) openId.secrets.push(secret);
}

/** Resolves with the app's configuration and tokens, or with the reason for a refusal. */
async function signIn(deployment: ModelDeployment, attempt: Omit<Attempt, 'open' | 'target'>) {
  const { root, people, openId } = deployment;
  const { as = '', redirect = 'main', withOldSecret, flaw } = attempt;
  const [clientId, registered] = [APP_HOSTS.first, formatRedirect(redirect)];
  const redirectUri = flaw === 'http' ? registered.replace('https', 'http') : registered;
  const pkceCodeVerifier = openid.randomPKCECodeVerifier();
  const challenge = {
    code_challenge: await openid.calculatePKCECodeChallenge(pkceCodeVerifier),
    code_challenge_method: 'S256',
  };
  const params = {
    ...{ client_id: clientId, redirect_uri: redirectUri, response_type: 'code', scope: 'openid' },
    ...(flaw !== 'no-pkce' && challenge),
  };
  const answer = await authorize(root, people.session(as).token, params);
  if (answer.status === 429 || answer.status >= 500) throw new Error(JSON.stringify(answer));
  if (answer.outcome !== 'redirect' || answer.location?.includes('PKCE')) return JSON.stringify(answer);
  assert.ok(answer.location?.startsWith(`${registered}?`), answer.location);
  const callback = new URL(redirectUri + new URL(answer.location ?? '').search);
  const clientSecret = openId.secrets.at(withOldSecret ? -2 : -1) ?? 'none';
  const settings = { issuer: formatIssuer(deployment), clientId, clientSecret, redirectUris: [] };
  const config = await discover(root, settings, clientSecret === '' ? openid.None : openid.ClientSecretBasic);
  try {
    return {
      config,
      tokens: await openid.authorizationCodeGrant(config, callback, flaw === 'no-pkce' ? {} : { pkceCodeVerifier }),
    };
  } catch (error) {
    if (withOldSecret && Object(error).status === 401) return 'the secret is wrong';
    throw error;
  }
}

export async function openSignIn(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const signedIn = await signIn(deployment, attempt);
  if (typeof signedIn === 'string') return refused(signedIn);
  const { config, tokens } = signedIn;
  const claims = claimsSchema.parse(tokens.claims());
  assert.partialDeepStrictEqual(await openid.fetchUserInfo(config, tokens.access_token, claims.sub), claims);
  let refreshToken = tokens.refresh_token ?? '';
  const works = async (path: string, options: Parameters<typeof fetchThrough>[2]): Promise<boolean> => {
    const response = await fetchThrough(deployment.root, `${formatIssuer(deployment)}/${path}`, options);
    if (![200, 400, 401, 404].includes(response.status)) throw new Error(await response.text());
    const { refresh_token: rotated } = renewalSchema.parse(await response.json());
    refreshToken = rotated ?? refreshToken;
    return response.ok;
  };
  const isOpen = async (): Promise<boolean> => {
    const body = new URLSearchParams({
      ...{ client_id: APP_HOSTS.first, client_secret: deployment.openId.secrets.at(-1) ?? '' },
      ...{ grant_type: 'refresh_token', refresh_token: refreshToken },
    });
    const [refreshes, informs] = await Promise.all([
      works('token', { method: 'POST', body }),
      works('userinfo', { headers: { authorization: `Bearer ${tokens.access_token}` } }),
    ]);
    if (refreshes !== informs) throw new Error(`only ${refreshes ? 'the refresh token' : 'userinfo'} works`);
    return refreshes;
  };
  const isBrief = (tokens.claims()?.exp ?? Infinity) * 1_000 <= Date.now() + BRIEF_APPROVAL_MS;
  const detail = `${claims.name} in ${claims.groups.map(encodeURIComponent).sort().join()}${isBrief ? BRIEFLY : ''}`;
  return { kind: 'allowed', detail, channel: { isOpen, close: () => undefined } };
}

/** Numbers the keys in the order in which they sign, and says what is wrong with their publication. */
export async function findSigningKey(deployment: ModelDeployment, login: string): Promise<Observation> {
  const { root, openId } = deployment;
  const signedIn = await signIn(deployment, { as: login });
  if (typeof signedIn === 'string') return refused(signedIn);
  const [header = ''] = signedIn.tokens.id_token?.split('.') ?? [];
  const { kid } = keyId.parse(JSON.parse(Buffer.from(header, 'base64url').toString()));
  if (openId.signers.size > 0 && !openId.published.includes(kid))
    return { kind: 'allowed', detail: 'a key that the previous check did not see' };
  const response = await fetchThrough(root, `${formatIssuer(deployment)}/keys`);
  openId.published = keySet.parse(await response.json()).keys.map((key) => key.kid);
  const signers = [...openId.signers.add(kid)];
  const isStale = signers.some((each) => each !== kid && openId.published.includes(each));
  return { kind: 'allowed', detail: `key ${signers.indexOf(kid) + 1}${isStale ? ', beside a replaced key' : ''}` };
}
