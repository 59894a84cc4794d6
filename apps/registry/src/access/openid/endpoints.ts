import { OPENID_PATHS } from '@xylem/api';
import { explain, formatExplanation, RateQuota, suggest } from '@xylem/base';
import type { RateLimits } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { registry as wire } from '@xylem/wire/registry';
import { needsNoSecret } from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import {
  RESPONSE_MODES,
  chooseFormTarget,
  dropReauthentication,
  formatErrorResponse,
  readErrorDescription,
  redirectTo,
  replaceFormPost,
} from './authorization-request.ts';
import type { OpenIdClients } from './clients.ts';
import { OpenIdExchange } from './exchange.ts';
import type { ExchangeDeps } from './exchange.ts';
import type { Failure } from './failures.ts';
import { callHandler } from './in-process-http.ts';
import type { InProcessResponse } from './in-process-http.ts';
import type { createProvider } from './provider.ts';
import { readLogin } from './sign-ins.ts';
import { findReturnAddress, readClientId } from './sign-out.ts';
import type { OpenIdSigningKeys } from './signing-keys.ts';
import { diagnoseTokenError, dropScope, moveBareClientId, readCredentials } from './token-request.ts';

export interface OpenIdEndpointDeps extends Omit<ExchangeDeps, 'limitTokens'> {
  readonly activePolicy: ActivePolicy;
  readonly clients: OpenIdClients;
  readonly keys: OpenIdSigningKeys;
}

/**
 * The limits per user and app, at each registry. No token is stored and nothing is audited without a login, so they
 * bound the store and the audit log. A sign-in or a rotation of a refresh token leaves a record until its login ends,
 * and an access token for an hour.
 */
const SIGN_IN_LIMITS: RateLimits = { perSecond: 1 / 60, burst: 120 };
const ACCESS_TOKEN_LIMITS: RateLimits = { perSecond: 0.5, burst: 300 };
const MAX_LIMITED = 10_000;
const MAX_QUERY_LENGTH = 8_192;
const APP_ROUTES = [
  `GET ${OPENID_PATHS.discovery}`,
  `GET ${OPENID_PATHS.keys}`,
  `POST ${OPENID_PATHS.token}`,
  `GET ${OPENID_PATHS.userinfo}`,
  `POST ${OPENID_PATHS.userinfo}`,
  `POST ${OPENID_PATHS.signOut}`,
];
const NO_CLIENTS = formatExplanation(
  explain(
    'no app uses this server as its OpenID provider',
    suggest('add-openid-client', 'HOST --redirect PATH', 'an administrator can'),
  ),
);

interface Decision {
  readonly outcome: string;
  readonly detail?: string;
  readonly location?: string;
  /** Set if the app, and not the user, is at fault. */
  readonly failure?: Failure | undefined;
}

/** Answers the OpenID requests that root proxies forward. Methods reject with a RegistryRequestError or a StoreDownError. */
export class OpenIdEndpoints {
  readonly #deps: OpenIdEndpointDeps & ExchangeDeps;
  readonly #signIns = new RateQuota(SIGN_IN_LIMITS, MAX_LIMITED);
  /** A provider for each issuer that has been asked for, with the present keys. */
  #providers = { keyIds: '', byIssuer: new Map<string, ReturnType<typeof createProvider>>() };

  constructor(deps: OpenIdEndpointDeps) {
    const quotas = {
      access: new RateQuota(ACCESS_TOKEN_LIMITS, MAX_LIMITED),
      refresh: new RateQuota(SIGN_IN_LIMITS, MAX_LIMITED),
    };
    this.#deps = { ...deps, limitTokens: (kind, user, host) => limit(quotas[kind], user, host, 'tokens') };
  }

  async answer(request: wire.OpenIdRequest): Promise<wire.OpenIdResponse> {
    const { method, path, authorization, contentType, host } = request;
    if (!APP_ROUTES.includes(`${method} ${path}`) || /[^ -~]/.test(authorization + contentType))
      return refuse(400, 'invalid method, path or header');
    if (!(await this.#hasClients())) return refuse(404, NO_CLIENTS);
    const fields = new URLSearchParams(request.body);
    if (path === OPENID_PATHS.signOut)
      return { status: 200, body: JSON.stringify(await this.#planSignOut(fields, host)), challenge: '' };
    const { clients } = this.#deps;
    const [issuer, credentials] = [clients.issuers.at(host), readCredentials(authorization, fields)];
    const exchange = new OpenIdExchange(this.#deps, credentials);
    const kept = path === OPENID_PATHS.token ? moveBareClientId(authorization, fields) : authorization;
    const headers = { ...(kept && { authorization: kept }), ...(contentType && { 'content-type': contentType }) };
    // The library serves the discovery document at the top level.
    const own = path === OPENID_PATHS.discovery ? path.slice(OPENID_PATHS.issuer.length) : path;
    const sent = { method, path: own, headers, body: method === 'POST' ? dropScope(fields) : '' };
    const response = await this.#run(issuer, exchange, sent);
    if (path === OPENID_PATHS.token && response.status !== 200) {
      const client = exchange.client ?? (await this.#guessClient(credentials.clientId, fields));
      const failure = diagnoseTokenError(exchange, client, credentials, fields);
      if (failure !== undefined) await clients.failures.note(client, failure);
    } else if (path === OPENID_PATHS.token && exchange.client && host)
      await clients.noteIssuer(exchange.client, issuer);
    // A refused Authorization header gets a challenge (RFC 6749, 5.2), even if the library has not seen it.
    const basic = response.status === 401 && kept !== authorization ? `Basic realm="${issuer}"` : '';
    return { status: response.status, body: response.body, challenge: response.headers['www-authenticate'] ?? basic };
  }

  async authorize(request: wire.AuthorizeOpenIdRequest): Promise<wire.AuthorizeOpenIdResponse> {
    const { clients } = this.#deps;
    const params = new URLSearchParams(request.query);
    if (!(await this.#hasClients())) return { outcome: 'refused', detail: NO_CLIENTS, location: '', app: '' };
    const moved = clients.issuers.relocate(request.host, OPENID_PATHS.authorization, params);
    if (moved !== undefined) return { outcome: 'redirect', detail: '', location: moved, app: '' };
    const login = await readLogin(this.#deps, request.accessToken);
    const redirectUri = params.get('redirect_uri') ?? '';
    const exchange = new OpenIdExchange(this.#deps, { login, address: request.address, redirectUri });
    const isFormPost = replaceFormPost(params);
    const { outcome, detail = '', location = '', failure } = await this.#decide(exchange, params, request.isFresh);
    const { client, redirect } = exchange;
    if (failure !== undefined)
      await clients.failures.note(client ?? (await this.#guessClient(params.get('client_id') ?? '', params)), failure);
    const app = this.#nameApp(client);
    if (location === '' || client === undefined || redirect === undefined)
      return { outcome, detail, location: '', app };
    // Nothing proves which program receives such a code (RFC 8252, 8.6).
    const needsConsent = needsNoSecret(client) && !redirect.target.startsWith('https://');
    const answer = { outcome, detail, app, ...(needsConsent && { needsConsent }) };
    if (!isFormPost) return { ...answer, location: redirectTo(redirect.target, location) };
    const target = chooseFormTarget(redirect.target, client.host, clients.issuers);
    return { ...answer, location: redirectTo(target, location), postingHost: client.host };
  }

  async #decide(exchange: OpenIdExchange, params: URLSearchParams, isFresh: boolean): Promise<Decision> {
    const { login } = exchange;
    const mode = params.getAll('response_mode').find((each) => each !== '' && !RESPONSE_MODES.includes(each));
    if (mode !== undefined) return blameApp(`the app asks for response_mode ${quote(mode)}; configure it to use query`);
    const hasSignedInAgain = isFresh && dropReauthentication(params, login);
    const search = params.toString();
    if (search.length > MAX_QUERY_LENGTH) return blameApp(`the app's request is longer than ${MAX_QUERY_LENGTH} bytes`);
    const clientId = params.get('client_id') ?? '';
    if (login !== undefined && this.#deps.activePolicy.rules.policy.apps?.has(clientId) === true)
      limit(this.#signIns, login.user, clientId, 'sign-ins');
    const issuer = this.#deps.clients.issuers.ofRequest(params);
    const sent = { method: 'GET', path: `${OPENID_PATHS.authorization}?${search}`, headers: {}, body: '' };
    const { status, headers, body } = await this.#run(issuer, exchange, sent);
    const { prompt, verdict } = exchange;
    if (verdict?.kind === 'denied') await exchange.audit('denied');
    if (prompt === undefined) {
      const { location = '' } = headers;
      if (status !== 303) return explainError(body, params);
      const refusal = blameApp(`the app's request is invalid: ${readErrorDescription(location)}`);
      // Without a login this is an error, and only `prompt=none` may redirect unasked (RFC 9700, 4.11.2).
      if (login === undefined && params.get('prompt') !== 'none') return { ...refusal, location };
      return { outcome: 'redirect', location, failure: exchange.refusal ? refusal.failure : undefined };
    }
    const back = (error: string): string => formatErrorResponse(params, issuer, error);
    // Only `id_token_hint` can still ask for a login.
    if (prompt === 'login' && hasSignedInAgain) {
      const detail = 'the app expects another user; sign out, and open the app again';
      return { outcome: 'refused', detail, location: back('login_required') };
    }
    if (prompt === 'login' || verdict === undefined || verdict.kind === 'allowed' || verdict.kind === 'ended')
      return { outcome: 'needs-login', location: back('login_required') };
    if (verdict.kind === 'denied')
      return { outcome: 'refused', detail: verdict.detail, location: back('access_denied') };
    return { outcome: verdict.kind, detail: verdict.detail };
  }

  /** Tells the web UI which app asks for a sign-out, and where the browser goes afterwards, or else first (`moved`). */
  async #planSignOut(params: URLSearchParams, host: string | undefined): Promise<object> {
    const { clients, keys } = this.#deps;
    const moved = clients.issuers.relocate(host, OPENID_PATHS.signOut, params);
    if (moved !== undefined) return { moved };
    const client = await clients.find(await readClientId(params, await keys.list()));
    const location = client && findReturnAddress(params, client, clients.issuers);
    const asked = params.get('post_logout_redirect_uri');
    if (location === undefined && asked) await clients.failures.note(client, { reason: 'address', detail: asked });
    return { app: this.#nameApp(client), location };
  }

  /** Finds the client of a request that the library has refused before it knew one. */
  async #guessClient(clientId: string, params: URLSearchParams): Promise<OpenIdClientRecord | undefined> {
    const { clients } = this.#deps;
    return (await clients.find(clientId)) ?? clients.find(URL.parse(params.get('redirect_uri') ?? '')?.hostname ?? '');
  }

  #nameApp(client: OpenIdClientRecord | undefined): string {
    const host = client?.host ?? '';
    return this.#deps.activePolicy.rules.policy.apps?.get(host)?.title ?? host;
  }

  async #hasClients(): Promise<boolean> {
    const { activePolicy, clients } = this.#deps;
    await activePolicy.catchUp();
    return !clients.isEmpty && clients.issuers.current !== '';
  }

  async #run(
    issuer: string,
    exchange: OpenIdExchange,
    { body, ...request }: { method: string; path: string; headers: object; body: string },
  ): Promise<InProcessResponse> {
    const [keys, file] = await Promise.all([this.#deps.keys.list(), import('./provider.ts')]);
    const keyIds = keys.map(({ kid }) => kid).join();
    if (this.#providers.keyIds !== keyIds) this.#providers = { keyIds, byIssuer: new Map() };
    const handlerFor = this.#providers.byIssuer.getOrInsertComputed(issuer, () => file.createProvider(issuer, keys));
    const own = { host: new URL(issuer).host, 'x-forwarded-proto': 'https', accept: 'application/json' };
    const response = await callHandler(
      handlerFor(exchange),
      { ...request, headers: { ...request.headers, ...own } },
      body,
    );
    if (exchange.fault !== undefined) throw exchange.fault;
    return response;
  }
}

function limit(quota: RateQuota, user: string, host: string, what: string): void {
  const answer = quota.take(`${host} ${user}`, performance.now());
  if (answer.kind === 'granted') return;
  throw new RegistryRequestError(
    'too-many',
    `there have been too many ${what} for this user and app; try again in ${Math.ceil(answer.retryAfterMs / 1_000)} s`,
  );
}

function refuse(status: number, description: string): wire.OpenIdResponse {
  return { status, body: JSON.stringify({ error: 'invalid_request', error_description: description }), challenge: '' };
}

function quote(parameter: string): string {
  return JSON.stringify(parameter.slice(0, 256));
}

function blameApp(detail: string): Decision {
  return { outcome: 'refused', detail, failure: { reason: 'other', detail } };
}

/** Explains an error that the library did not send to the app, because the request's return address cannot be trusted. */
function explainError(body: string, params: URLSearchParams): Decision {
  const { error, error_description: description = '' } = JSON.parse(body) as Partial<Record<string, string>>;
  const [clientId, address] = [params.get('client_id') ?? '', params.get('redirect_uri') ?? ''];
  if (error === 'invalid_client') {
    const detail = `the app's client ID, ${quote(clientId)}, is unknown; an administrator must set it to the app's host name, and turn on OpenID sign-in for the app`;
    return { outcome: 'refused', detail, failure: { reason: 'client-id', detail: clientId } };
  }
  if (error !== 'invalid_redirect_uri') return blameApp(`the app's request is invalid: ${description}`);
  const detail = `the app wants to return to ${quote(address)}, which is not registered; if that is the app's own address, an administrator can add it to the app's OpenID settings`;
  return { outcome: 'refused', detail, failure: { reason: 'address', detail: address } };
}
