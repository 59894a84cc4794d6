import { OPENID_PATHS } from '@xylem/api';
import { explain, formatExplanation, RateQuota, suggest } from '@xylem/base';
import type { RateLimits } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { registry as wire } from '@xylem/wire/registry';
import type { ActivePolicy } from '../policy/active-policy.ts';
import {
  RESPONSE_MODES,
  dropReauthentication,
  formatErrorResponse,
  readErrorDescription,
} from './authorization-request.ts';
import type { OpenIdClients } from './clients.ts';
import { OpenIdExchange } from './exchange.ts';
import type { ExchangeDeps } from './exchange.ts';
import { callHandler } from './in-process-http.ts';
import type { InProcessResponse } from './in-process-http.ts';
import type { createProvider } from './provider.ts';
import { readLogin } from './sign-ins.ts';
import type { OpenIdSigningKeys } from './signing-keys.ts';

export interface OpenIdEndpointDeps extends Omit<ExchangeDeps, 'limitTokens'> {
  readonly activePolicy: ActivePolicy;
  readonly clients: OpenIdClients;
  readonly keys: OpenIdSigningKeys;
}

/**
 * The limits per user and app, at each registry. Nothing is stored or audited without a login, so they bound the store and the
 * audit log. A sign-in leaves a record until its login ends, and an access token for an hour.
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
];
const NO_CLIENTS = formatExplanation(
  explain(
    'no app uses this server as its OpenID provider',
    suggest('add-openid-client', 'HOST --redirect PATH', 'an administrator can'),
  ),
);

/** Answers the OpenID requests that root proxies forward. Methods reject with a RegistryRequestError or a StoreDownError. */
export class OpenIdEndpoints {
  readonly #deps: OpenIdEndpointDeps & ExchangeDeps;
  readonly #signIns = new RateQuota(SIGN_IN_LIMITS, MAX_LIMITED);
  #provider: { readonly keyIds: string; readonly handlerFor: ReturnType<typeof createProvider> } | undefined;

  constructor(deps: OpenIdEndpointDeps) {
    const accessTokens = new RateQuota(ACCESS_TOKEN_LIMITS, MAX_LIMITED);
    this.#deps = { ...deps, limitTokens: (user, host) => limit(accessTokens, user, host, 'tokens') };
  }

  async answer({ method, path, authorization, contentType, body }: wire.OpenIdRequest): Promise<wire.OpenIdResponse> {
    const headers = { ...(authorization && { authorization }), ...(contentType && { 'content-type': contentType }) };
    if (!APP_ROUTES.includes(`${method} ${path}`) || /[^ -~]/.test(authorization + contentType))
      return refuse(400, 'invalid method, path or header');
    if (!(await this.#hasClients())) return refuse(404, NO_CLIENTS);
    // The library serves the discovery document at the top level.
    const own = path === OPENID_PATHS.discovery ? path.slice(OPENID_PATHS.issuer.length) : path;
    const response = await this.#run(
      new OpenIdExchange(this.#deps),
      method,
      own,
      headers,
      method === 'POST' ? body : '',
    );
    return { status: response.status, body: response.body, challenge: response.headers['www-authenticate'] ?? '' };
  }

  async authorize({
    query,
    accessToken,
    isFresh,
    address,
  }: wire.AuthorizeOpenIdRequest): Promise<wire.AuthorizeOpenIdResponse> {
    const params = new URLSearchParams(query);
    const result = (outcome: string, detail = '', location = ''): wire.AuthorizeOpenIdResponse => {
      const host = exchange.client?.host ?? '';
      return { outcome, detail, location, app: this.#deps.activePolicy.rules.policy.apps?.get(host)?.title ?? host };
    };
    const hasClients = await this.#hasClients();
    const login = await readLogin(this.#deps, accessToken);
    const exchange = new OpenIdExchange(this.#deps, login, address);
    if (!hasClients) return result('refused', NO_CLIENTS);
    const mode = params.getAll('response_mode').find((each) => each !== '' && !RESPONSE_MODES.includes(each));
    if (mode !== undefined)
      return result('refused', `the app asks for response_mode ${quote(mode)}; configure it to use query`);
    const hasSignedInAgain = isFresh && dropReauthentication(params, login);
    const search = params.toString();
    if (search.length > MAX_QUERY_LENGTH)
      return result('refused', `the app's request is longer than ${MAX_QUERY_LENGTH} bytes`);
    const clientId = params.get('client_id') ?? '';
    if (login !== undefined && this.#deps.activePolicy.rules.policy.apps?.has(clientId) === true)
      limit(this.#signIns, login.user, clientId, 'sign-ins');
    const { status, headers, body } = await this.#run(exchange, 'GET', `${OPENID_PATHS.authorization}?${search}`);
    const { prompt, verdict } = exchange;
    if (verdict?.kind === 'denied') await exchange.audit('denied');
    if (prompt === undefined) {
      const { location = '' } = headers;
      if (status !== 303) return result('refused', explainError(body, params));
      // Without a login this is an error, and only `prompt=none` may redirect unasked (RFC 9700, 4.11.2).
      if (login !== undefined || params.get('prompt') === 'none') return result('redirect', '', location);
      return result('refused', `the app's request is invalid: ${readErrorDescription(location)}`, location);
    }
    const back = (error: string): string => formatErrorResponse(params, this.#deps.clients.issuer, error);
    // Only `id_token_hint` can still ask for a login.
    if (prompt === 'login' && hasSignedInAgain)
      return result(
        'refused',
        'the app expects another user; sign out, and open the app again',
        back('login_required'),
      );
    if (prompt === 'login' || verdict === undefined || verdict.kind === 'allowed' || verdict.kind === 'ended')
      return result('needs-login', '', back('login_required'));
    if (verdict.kind === 'denied') return result('refused', verdict.detail, back('access_denied'));
    return result(verdict.kind, verdict.detail);
  }

  async #hasClients(): Promise<boolean> {
    const { activePolicy, clients } = this.#deps;
    await activePolicy.catchUp();
    return !clients.isEmpty && clients.issuer !== '';
  }

  async #run(
    exchange: OpenIdExchange,
    method: string,
    path: string,
    given = {},
    body = '',
  ): Promise<InProcessResponse> {
    const { issuer } = this.#deps.clients;
    const [keys, file] = await Promise.all([this.#deps.keys.list(), import('./provider.ts')]);
    const keyIds = keys.map(({ kid }) => kid).join();
    if (this.#provider?.keyIds !== keyIds) this.#provider = { keyIds, handlerFor: file.createProvider(issuer, keys) };
    const headers = { ...given, host: new URL(issuer).host, 'x-forwarded-proto': 'https', accept: 'application/json' };
    const response = await callHandler(this.#provider.handlerFor(exchange), { method, path, headers }, body);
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

function quote(parameter: string | null): string {
  return JSON.stringify(parameter?.slice(0, 256) ?? '');
}

/** Explains an error that the library did not send to the app, because the request's return address cannot be trusted. */
function explainError(body: string, params: URLSearchParams): string {
  const { error, error_description: description = '' } = JSON.parse(body) as Partial<Record<string, string>>;
  if (error === 'invalid_client')
    return `the app's client ID, ${quote(params.get('client_id'))}, is unknown; an administrator must set it to the app's host name, and turn on OpenID sign-in for the app`;
  if (error === 'invalid_redirect_uri')
    return `the app wants to return to ${quote(params.get('redirect_uri'))}, which is not registered; if that is the app's own address, an administrator can add it to the app's OpenID settings`;
  return `the app's request is invalid: ${description}`;
}
