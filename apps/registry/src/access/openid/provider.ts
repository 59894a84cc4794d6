/**
 * Configures oidc-provider, which implements the protocol. This module is loaded only once a client exists.
 *
 * The library's sessions, interactions and grants are never stored. They are made up for each request from Xylem's login,
 * or from the record of the token that is presented, so none can outlive that login or stand in for it.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import type { RequestListener } from 'node:http';
import { OPENID_PATHS } from '@xylem/api';
import type { JWK } from 'jose';
import { Provider, errors, interactionPolicy } from 'oidc-provider';
import type { Adapter, AdapterPayload, Configuration, KoaContextWithOIDC } from 'oidc-provider';
import { needsNoSecret } from '../../store/records/openid-records.ts';
import { CLAIM_NAMES } from './claims.ts';
import type { OpenIdExchange } from './exchange.ts';
import { isSpent } from './tokens.ts';

const SCOPES = ['openid', 'profile', 'email', 'groups', 'offline_access'];
const CODE_LIFETIME_S = 60;
const TOKEN_LIFETIME_S = 3_600;
/** Bounds the parameters that a stored record keeps, such as the nonce. */
const MAX_PAYLOAD_BYTES = 2_048;
const SESSION = 'login';
const MS_PER_SECOND = 1_000;
/** Stands in for a secret or a redirect address that no request can match. */
const UNGUESSABLE = `https://${randomUUID()}.invalid/`;

const exchanges = new AsyncLocalStorage<OpenIdExchange>();

function current(): OpenIdExchange {
  const exchange = exchanges.getStore();
  if (exchange === undefined) throw new Error('assertion failed: the OpenID provider was called outside a request');
  return exchange;
}

/** Returns a function that makes the HTTP handler for one request. `keys` are private, and the first one signs. */
export function createProvider(issuer: string, keys: JWK[]): (exchange: OpenIdExchange) => RequestListener {
  const discovery = { end_session_endpoint: new URL(OPENID_PATHS.signOut, issuer).href };
  const provider = new Provider(issuer, { ...CONFIGURATION, discovery, jwks: { keys } });
  provider.proxy = true;
  provider.on('server_error', (_context, error) => (current().fault = error));
  provider.on('grant.error', noteRefusal);
  provider.on('authorization.error', noteRefusal);
  const handle = provider.callback();
  return (exchange) => (request, response) => {
    request.headers.cookie = `${SESSION}=${SESSION}`;
    void exchanges.run(exchange, handle, request, response);
  };
}

function noteRefusal(_context: unknown, error: errors.OIDCProviderError): void {
  const { error: code, error_detail: detail = error.error_description ?? code } = error;
  if (!/_required$|^access_denied$/.test(code)) current().refusal = { code, detail };
}

const NOT_STORED: Adapter = {
  upsert: async () => undefined,
  find: async () => undefined,
  findByUserCode: async () => undefined,
  findByUid: async () => undefined,
  consume: async () => undefined,
  destroy: async () => undefined,
  revokeByGrantId: async () => undefined,
};

function createTokenAdapter(kind: string): Adapter {
  return {
    ...NOT_STORED,
    async upsert(token, { jti: _token, ...payload }, lifetimeS = 0) {
      if (JSON.stringify(payload).length > MAX_PAYLOAD_BYTES)
        throw new errors.InvalidRequest('a parameter is too long');
      await current().addToken(kind, token, payload, lifetimeS * MS_PER_SECOND);
    },
    async find(token) {
      const record = await current().findToken(kind, token);
      return record && { ...record.payload, jti: token, consumed: isSpent(record) };
    },
    async consume() {
      // The library lets a request with PKCE omit the address, which RFC 6749, 4.1.3 does not.
      if (kind === 'code' && Provider.ctx?.oidc.params?.['redirect_uri'] === undefined)
        throw new errors.InvalidRequest("missing required parameter 'redirect_uri'");
      // The library has checked that the token is unused, but another registry may have done the same.
      if (!(await current().redeem(kind))) throw new errors.InvalidGrant('the code or token was already used');
    },
  };
}

/**
 * Describes a client as far as this request needs it. Only a hash of the secret is stored, and the library would refuse
 * a client with both a web address and a phone app's, so it gets the request's own values once they are verified.
 */
async function findClient(id: string): Promise<AdapterPayload | undefined> {
  const client = await current().findClient(id);
  if (client === undefined) return undefined;
  const { redirect, verifiedSecret = UNGUESSABLE } = current();
  const uri = redirect?.asked ?? UNGUESSABLE;
  return {
    client_id: id,
    ...(needsNoSecret(client) ? { token_endpoint_auth_method: 'none' } : { client_secret: verifiedSecret }),
    application_type: /^https?:/.test(uri) ? 'web' : 'native',
    redirect_uris: [uri],
    grant_types: ['authorization_code', 'refresh_token'],
  };
}

const ADAPTERS: Readonly<Record<string, Adapter>> = {
  AuthorizationCode: createTokenAdapter('code'),
  AccessToken: createTokenAdapter('access'),
  RefreshToken: createTokenAdapter('refresh'),
  Client: { ...NOT_STORED, find: findClient },
  Session: {
    ...NOT_STORED,
    async find() {
      const { login } = current();
      return login && { accountId: login.userId, loginTs: Math.floor(login.issuedAtMs / MS_PER_SECOND) };
    },
  },
  Grant: {
    ...NOT_STORED,
    async find(jti) {
      const { signIn } = current();
      const exp = Math.ceil((signIn?.untilMs ?? 0) / MS_PER_SECOND);
      return (
        signIn && {
          jti,
          exp,
          accountId: signIn.login.userId,
          clientId: signIn.host,
          openid: { scope: SCOPES.join(' ') },
        }
      );
    },
    // The library calls this when a code or a rotated refresh token is presented again.
    destroy: () => current().revoke(),
  },
};

/** The library's checks of the login, followed by the app's rule. Nobody is asked for consent or to choose an account. */
function createInteractionPolicy(): interactionPolicy.Prompt[] {
  const { Check, Prompt, base } = interactionPolicy;
  const unasked = ['consent', 'select_account'].map((name) => new Prompt({ name, requestable: true }));
  for (const prompt of unasked) prompt.checks.clear();
  const refuseIf = (kind: string, description: string, error: string): interactionPolicy.Check =>
    new Check(kind, description, error, async () => (await current().judge())?.kind === kind);
  const rule = new Prompt(
    { name: 'rule' },
    refuseIf('ended', 'the login has ended', 'login_required'),
    refuseIf('denied', 'the user may not open this app', 'access_denied'),
    refuseIf('needs-second-factor', 'a second factor is required', 'interaction_required'),
  );
  return [...base().filter(({ name }) => name === 'login'), rule, ...unasked];
}

/** Returns the seconds until the sign-in ends, or until `endMs` if that is sooner. */
function countSecondsLeft(endMs = Infinity): number {
  return Math.max(1, Math.floor((Math.min(endMs, current().signIn?.untilMs ?? 0) - Date.now()) / MS_PER_SECOND));
}

/** No token that an app may rely on outlasts the sign-in, or the access that allowed it. */
function lifetime(mostS: number): () => number {
  return () => {
    const { verdict } = current();
    return Math.min(mostS, countSecondsLeft(verdict?.kind === 'allowed' ? verdict.accessUntilMs : 0));
  };
}

const CONFIGURATION: Configuration = {
  adapter: (name) => ADAPTERS[name] ?? NOT_STORED,
  routes: {
    authorization: OPENID_PATHS.authorization,
    token: OPENID_PATHS.token,
    userinfo: OPENID_PATHS.userinfo,
    jwks: OPENID_PATHS.keys,
  },
  features: {
    devInteractions: { enabled: false },
    dPoP: { enabled: false },
    pushedAuthorizationRequests: { enabled: false },
    resourceIndicators: { enabled: false },
    rpInitiatedLogout: { enabled: false },
  },
  responseTypes: ['code'],
  scopes: SCOPES,
  // Few apps ask for the scope `groups`, so `openid` alone releases every claim, also in the ID token.
  claims: { openid: [...CLAIM_NAMES, 'auth_time'] },
  conformIdTokenClaims: false,
  extraParams: {
    scope(_context, scope = '') {
      if (!scope.split(' ').includes('openid'))
        throw new errors.InvalidScope('the scope must include openid', 'openid');
    },
  },
  clientAuthMethods: ['client_secret_basic', 'client_secret_post', 'none'],
  enabledJWA: { idTokenSigningAlgValues: ['RS256'] },
  allowOmittingSingleRegisteredRedirectUri: false,
  pkce: { required: () => needsNoSecret(current().client) },
  clockTolerance: 0,
  cookies: { names: { session: SESSION } },
  expiresWithSession: () => false,
  issueRefreshToken: () => true,
  // RFC 9700, 4.14.2. A client with a secret keeps its token, so that a lost response does not sign its user out.
  rotateRefreshToken: () => needsNoSecret(current().client),
  clientBasedCORS: () => false,
  ttl: {
    AuthorizationCode: lifetime(CODE_LIFETIME_S),
    AccessToken: lifetime(TOKEN_LIFETIME_S),
    IdToken: lifetime(TOKEN_LIFETIME_S),
    // Each use is decided anew, so an app carries on if the access is extended.
    RefreshToken: () => countSecondsLeft(),
    Grant: CODE_LIFETIME_S,
    Interaction: CODE_LIFETIME_S,
    Session: CODE_LIFETIME_S,
  },
  interactions: {
    policy: createInteractionPolicy(),
    url: (_context, { prompt }) => {
      current().prompt = prompt.name;
      return OPENID_PATHS.authorization;
    },
  },
  loadExistingGrant: ({ oidc }: KoaContextWithOIDC) => {
    const grant = new oidc.provider.Grant({ accountId: oidc.account?.accountId, clientId: oidc.client?.clientId });
    grant.jti = current().signIn?.id ?? 'refused';
    grant.addOIDCScope(SCOPES.join(' '));
    return grant;
  },
  async findAccount(_context, sub, token) {
    const verdict = await current().judge();
    if (verdict?.kind === 'allowed') return { accountId: sub, claims: () => ({ ...verdict.claims, sub }) };
    // In an authorization request, the interaction policy explains the refusal.
    return token === undefined ? { accountId: sub, claims: () => ({ sub }) } : undefined;
  },
  renderError: (context, out) => {
    context.body = out;
  },
};
