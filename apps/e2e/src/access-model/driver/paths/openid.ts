/** Plays the first app as an OpenID client. A sign-in is open while both its refresh token and userinfo work. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { AdminService, admin } from '@xylem/wire/admin';
import * as openid from 'openid-client';
import * as z from 'zod';
import { authorize, discover, fetchThrough } from '../../../openid/relying-party.ts';
import { BRIEFLY, IF_CONFIRMED } from '../../oracle/steps.ts';
import type { Actions, Attempt, Checks } from '../../oracle/steps.ts';
import type { Redirect } from '../../oracle/world.ts';
import { ALLOWED, refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import { BRIEF_APPROVAL_MS } from '../deployment.ts';
import type { ModelDeployment } from '../deployment.ts';
import { APP_HOSTS } from '../policy-text.ts';

/** Nothing connects to this port, because the driver only reads the address to which a sign-in returns. */
const OTHER_PORT = '50123';
/** How long the manual lets a replaced refresh token work. */
const REFRESH_GRACE_MS = 10_000;

const claimsSchema = z.object({ sub: z.string(), name: z.string(), groups: z.array(z.string()) });
const renewalSchema = z.object({ refresh_token: z.string().optional() });
const keyId = z.object({ kid: z.string() });
const keySet = z.object({ keys: z.array(keyId) });

const formatRedirect = (name: Redirect): string =>
  name === 'loopback' ? 'http://127.0.0.1/loopback' : `https://${APP_HOSTS.first}/${name}`;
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
  const [clientId, target] = [APP_HOSTS.first, new URL(formatRedirect(redirect))];
  if (flaw === 'port') target.port = OTHER_PORT;
  const redirectUri = flaw === 'http' ? target.href.replace('https', 'http') : target.href;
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
  assert.ok(answer.location?.startsWith(`${target.href}?`), answer.location);
  const callback = new URL(redirectUri + new URL(answer.location ?? '').search);
  const clientSecret = openId.secrets.at(withOldSecret ? -2 : -1) ?? 'none';
  const settings = { issuer: formatIssuer(deployment), clientId, clientSecret, redirectUris: [] };
  const config = await discover(root, settings, clientSecret === '' ? openid.None : openid.ClientSecretBasic);
  try {
    return {
      config,
      needsConsent: answer.needsConsent === true,
      tokens: await openid.authorizationCodeGrant(config, callback, flaw === 'no-pkce' ? {} : { pkceCodeVerifier }),
    };
  } catch (error) {
    if (withOldSecret && Object(error).status === 401) return 'the secret is wrong';
    throw error;
  }
}

/** Resolves with the response of an endpoint for apps, or with undefined if it refuses the token. */
async function presentToken(
  deployment: ModelDeployment,
  path: string,
  options: Parameters<typeof fetchThrough>[2],
): Promise<z.output<typeof renewalSchema> | undefined> {
  const response = await fetchThrough(deployment.root, `${formatIssuer(deployment)}/${path}`, options);
  if (![200, 400, 401, 404].includes(response.status)) throw new Error(await response.text());
  return response.ok ? renewalSchema.parse(await response.json()) : undefined;
}

/** Resolves with the refresh token to use next, or with undefined if this one is refused. */
async function refresh(deployment: ModelDeployment, token: string): Promise<string | undefined> {
  const body = new URLSearchParams({
    ...{ client_id: APP_HOSTS.first, client_secret: deployment.openId.secrets.at(-1) ?? '' },
    ...{ grant_type: 'refresh_token', refresh_token: token },
  });
  const renewal = await presentToken(deployment, 'token', { method: 'POST', body });
  return renewal && (renewal.refresh_token ?? token);
}

/** Returns the probe of a sign-in. A refresh token that was just replaced must work exactly if its successor does. */
function watchTokens(deployment: ModelDeployment, tokens: openid.TokenEndpointResponse): () => Promise<boolean> {
  let current = tokens.refresh_token ?? '';
  let replaced: string | undefined;
  // This is remembered, because the run repeats a probe for longer than the grace period lasts.
  let hasOutlivedAccess = false;
  return async () => {
    const [next, info] = await Promise.all([
      refresh(deployment, current),
      presentToken(deployment, 'userinfo', { headers: { authorization: `Bearer ${tokens.access_token}` } }),
    ]);
    const isOpen = next !== undefined;
    const isReplaced = isOpen && next !== current;
    if (isReplaced) [replaced, current] = [current, next];
    if (replaced !== undefined && (isReplaced || !isOpen)) {
      const repeats = (await refresh(deployment, replaced)) !== undefined;
      if (isOpen && !repeats) throw new Error('a replaced refresh token has no grace period');
      hasOutlivedAccess ||= repeats && !isOpen;
    }
    if (hasOutlivedAccess) throw new Error('a replaced refresh token worked after the access was removed');
    if (isOpen !== (info !== undefined)) throw new Error(`only ${isOpen ? 'the refresh token' : 'userinfo'} works`);
    return isOpen;
  };
}

export async function openSignIn(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const signedIn = await signIn(deployment, attempt);
  if (typeof signedIn === 'string') return refused(signedIn);
  const { config, tokens, needsConsent } = signedIn;
  const claims = claimsSchema.parse(tokens.claims());
  assert.partialDeepStrictEqual(await openid.fetchUserInfo(config, tokens.access_token, claims.sub), claims);
  const isOpen = watchTokens(deployment, tokens);
  // The next removal of access then falls into the grace period of a used refresh token.
  if (attempt.keep !== undefined && deployment.openId.secrets.at(-1) === '') assert.ok(await isOpen());
  const isBrief = (tokens.claims()?.exp ?? Infinity) * 1_000 <= Date.now() + BRIEF_APPROVAL_MS;
  const detail = `${claims.name} in ${claims.groups.map(encodeURIComponent).sort().join()}${isBrief ? BRIEFLY : ''}${needsConsent ? IF_CONFIRMED : ''}`;
  return { kind: 'allowed', detail, channel: { isOpen, close: () => undefined } };
}

export async function reuseRefreshToken(
  deployment: ModelDeployment,
  { login, isLate }: Checks['replacedToken'],
): Promise<Observation> {
  if (isLate) {
    assert.ok(deployment.reuseTokenLate, 'no refresh token has been replaced');
    return (await deployment.reuseTokenLate()) ? ALLOWED : refused('the grace period is over');
  }
  const signedIn = await signIn(deployment, { as: login });
  if (typeof signedIn === 'string') return refused(signedIn);
  const replaced = signedIn.tokens.refresh_token ?? '';
  const successor = (await refresh(deployment, replaced)) ?? '';
  const graceEndMs = Date.now() + REFRESH_GRACE_MS;
  const reuseLate = async (): Promise<boolean> => {
    await sleep(Math.max(0, graceEndMs - Date.now()));
    assert.ok(await refresh(deployment, successor), 'the sign-in has ended for another reason');
    return (await refresh(deployment, replaced)) !== undefined;
  };
  // The first outcome counts, because the run would otherwise repeat the check until a longer grace period is over.
  let outcome: Promise<boolean> | undefined;
  deployment.reuseTokenLate = () => (outcome ??= reuseLate());
  return (await refresh(deployment, replaced)) === undefined ? refused('there is no grace period') : ALLOWED;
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
