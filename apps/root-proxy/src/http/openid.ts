/** Forwards the requests for Xylem's OpenID provider to a registry, which authenticates and answers them. */
import { status as Status } from '@grpc/grpc-js';
import { OPENID_PATHS } from '@xylem/api';
import { RateQuota } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { HttpStatusError, SecondFactorRequiredError } from '@xylem/proxy/http/http-error';
import {
  enforceRateLimit,
  readJsonBody,
  readRequestBody,
  sendJsonResponse,
  sendResponse,
} from '@xylem/proxy/http/respond';
import { extractHost } from '@xylem/proxy/net/clients';
import { webOperation } from '@xylem/proxy/operations/operation';
import type { Operation, WebCall } from '@xylem/proxy/operations/operation';
import { RegistryService } from '@xylem/wire/registry';
import * as z from 'zod';
import type { RegistryChannel } from '../registry/registry-channel.ts';

export interface OpenIdServices {
  readonly openId: OpenIdForwarder;
}

/** Rate limit per client network. All apps of a site usually share one address. */
const NETWORK_RATE = { perSecond: 30, burst: 600 } as const;
const MAX_NETWORKS = 10_000;
const MAX_BODY_BYTES = 8_192;
const DEADLINE_MS = 10_000;

/** Any page may call an app's endpoints, because they ignore cookies, and need a code or a token of the caller's own. */
const CORS = { 'Access-Control-Allow-Origin': '*', 'Access-Control-Expose-Headers': 'WWW-Authenticate, Retry-After' };
const PREFLIGHT = { 'Access-Control-Allow-Headers': 'Authorization, *', 'Access-Control-Max-Age': 600 };

const signOutRequest = z.strictObject({ query: z.string().max(2 * MAX_BODY_BYTES) });
const authorizationRequest = z.strictObject({ query: z.string().max(2 * MAX_BODY_BYTES), isFresh: z.boolean() });

/** A browser's GET request to the authorization or sign-out endpoint loads the web UI, which then calls a route below `/api`. */
export const OPENID_OPERATIONS: readonly Operation<OpenIdServices>[] = [
  ...[OPENID_PATHS.discovery, OPENID_PATHS.keys, OPENID_PATHS.token, OPENID_PATHS.userinfo].map((path) =>
    webOperation<OpenIdServices>({
      route: `ANY ${path}`,
      caller: 'openid-client',
      handle: (call, { openId }) => openId.serve(call),
    }),
  ),
  webOperation({ route: `POST ${OPENID_PATHS.authorization}`, caller: 'openid-client', handle: repeatAsGet }),
  webOperation({ route: `POST ${OPENID_PATHS.signOut}`, caller: 'openid-client', handle: repeatAsGet }),
  webOperation({
    route: 'POST /api/openid/plan-sign-out',
    caller: 'anyone',
    handle: (call, { openId }) => openId.planSignOut(call),
  }),
  webOperation({
    route: 'POST /api/openid/authorize',
    caller: 'user',
    handle: (call, { openId }) => openId.authorize(call, call.principal.token),
  }),
  webOperation({
    route: 'POST /api/openid/authorize-signed-out',
    caller: 'anyone',
    handle: (call, { openId }) => openId.authorize(call, ''),
  }),
];

/** An app may post its authorization or sign-out request (OpenID Connect Core, 3.1.2.1). */
async function repeatAsGet({ request, response, path }: WebCall): Promise<void> {
  const query = new URLSearchParams(String(await readRequestBody(request, MAX_BODY_BYTES))).toString();
  sendResponse(response, 303, '', { Location: `${path}?${query}` });
}

export class OpenIdForwarder {
  readonly #link: Pick<RegistryChannel, 'unary' | 'repeatable'>;
  readonly #networks = new RateQuota(NETWORK_RATE, MAX_NETWORKS);

  constructor(link: Pick<RegistryChannel, 'unary' | 'repeatable'>) {
    this.#link = link;
  }

  /** Serves a request from an app's own server, or from its page. */
  async serve({ request, response, source, path }: WebCall): Promise<void> {
    const { method = '', headers } = request;
    for (const [name, value] of Object.entries(CORS)) response.setHeader(name, value);
    if (method === 'OPTIONS') return sendResponse(response, 200, '', PREFLIGHT);
    // RFC 6749, 5.1 requires this beside `Cache-Control`.
    response.setHeader('Pragma', 'no-cache');
    try {
      enforceRateLimit(this.#networks, source);
      const { authorization = '', 'content-type': contentType = '', host } = headers;
      if (authorization.length + contentType.length > MAX_BODY_BYTES)
        throw new HttpStatusError(431, 'A header is too long.');
      const body = String(await readRequestBody(request, MAX_BODY_BYTES));
      const forwarded = { method: method === 'HEAD' ? 'GET' : method, path, authorization, contentType, body, host };
      // A second use of a code would revoke the tokens of the first.
      const send = new URLSearchParams(body).has('code') ? 'unary' : 'repeatable';
      const answer = await this.#link[send](RegistryService.openId, forwarded, DEADLINE_MS).catch(explainFailure);
      const challenge = answer.challenge && { 'WWW-Authenticate': answer.challenge };
      sendResponse(response, answer.status, answer.body, { 'Content-Type': 'application/json', ...challenge });
    } catch (error) {
      if (!(error instanceof HttpStatusError)) throw error;
      // An app discards its refresh token after `invalid_grant`, but not after this code.
      const code = error.status === 429 || error.status >= 500 ? 'temporarily_unavailable' : 'invalid_request';
      sendResponse(response, error.status, JSON.stringify({ error: code, error_description: error.message }), {
        'Content-Type': 'application/json',
        ...(!request.complete && { Connection: 'close' }),
        ...error.headers,
      });
    }
  }

  /** Tells the web UI where an authorization request leads. Rejects with an HttpStatusError. */
  async authorize({ request, response, source }: WebCall, accessToken: string): Promise<void> {
    enforceRateLimit(this.#networks, source);
    const { data } = authorizationRequest.safeParse(await readJsonBody(request));
    if (data === undefined) throw new HttpStatusError(400, "The app's request is malformed or too long.");
    const forwarded = { ...data, accessToken, address: extractHost(source), host: request.headers.host };
    const answer = await this.#link
      .repeatable(RegistryService.authorizeOpenId, forwarded, DEADLINE_MS)
      .catch(explainFailure);
    if (answer.outcome === 'needs-second-factor') throw new SecondFactorRequiredError(answer.detail);
    sendJsonResponse(response, answer);
  }

  /** Tells the web UI where a sign-out request leads. It ends no login. Rejects with an HttpStatusError. */
  async planSignOut({ request, response, source }: WebCall): Promise<void> {
    enforceRateLimit(this.#networks, source);
    const { data } = signOutRequest.safeParse(await readJsonBody(request));
    if (data === undefined) throw new HttpStatusError(400, "The app's request is malformed or too long.");
    const { host } = request.headers;
    const forwarded = { method: 'POST', path: OPENID_PATHS.signOut, authorization: '', contentType: '', host };
    const { status, body } = await this.#link
      .repeatable(RegistryService.openId, { ...forwarded, body: data.query }, DEADLINE_MS)
      .catch(explainFailure);
    sendResponse(response, 200, status === 200 ? body : '{}', { 'Content-Type': 'application/json' });
  }
}

function explainFailure(error: unknown): never {
  if (!(error instanceof StatusError)) throw error;
  if (error.code === Status.RESOURCE_EXHAUSTED) throw new HttpStatusError(429, error.detail, { 'Retry-After': 5 });
  const detail =
    error.code === Status.UNIMPLEMENTED
      ? 'The registry is no OpenID provider. It needs the built-in CA.'
      : 'The registry or its store is unavailable. Try again soon.';
  throw new HttpStatusError(503, detail, { 'Retry-After': 5 });
}
