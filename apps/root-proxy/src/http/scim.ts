/** Forwards the SCIM requests of identity providers to a registry, which authenticates and answers them. */
import { createHash } from 'node:crypto';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { status as Status } from '@grpc/grpc-js';
import { RateQuota } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { StatusError } from '@xylem/grpc';
import type { registry as wire } from '@xylem/wire/registry';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { extractHost } from '@xylem/proxy/net/clients';
import { enforceRateLimit, sendResponse, withLargeBody } from '@xylem/proxy/http/respond';
import { webOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

/** Calls the current registry. Rejects with a StatusError if there is none. */
type Forward = (request: wire.ScimRequest, deadlineMs: number) => Promise<wire.ScimResponse>;

const BASE_PATH = '/scim/v2';
/** Large enough for a request that lists all members of the largest group. */
const MAX_BODY_BYTES = 4 * 1_024 * 1_024;
/** Generous, because removing thousands of group members needs one store transaction per member. */
const DEADLINE_MS = 60_000;
/** Rate limit per client network for requests whose token no registry has accepted yet. */
const UNKNOWN_TOKEN_RATE = { perSecond: 1, burst: 30 } as const;
const MAX_NETWORKS = 10_000;
const MAX_TOKENS = 100;

export interface ScimServices {
  readonly scim: ScimEndpoint;
}

/** Also serves /scim paths outside the base URL, so that a mistyped base URL gets a helpful error. */
export const SCIM_OPERATIONS: readonly Operation<ScimServices>[] = (['ANY /scim', 'ANY /scim/*'] as const).map(
  (route) =>
    webOperation({
      route,
      caller: 'identity-provider',
      handle: ({ path, request, response, source }, { scim }) => scim.serve(path, request, response, source),
    }),
);

export class ScimEndpoint {
  readonly #forward: Forward;
  readonly #unknownTokens = new RateQuota(UNKNOWN_TOKEN_RATE, MAX_NETWORKS);
  /**
   * Whether a registry accepted each token at its last use, by token hash. The registry still authenticates every
   * request.
   */
  readonly #accepted = new BoundedMap<string, boolean>(MAX_TOKENS);

  constructor(forward: Forward) {
    this.#forward = forward;
  }

  /** Rejects only on an internal error, or if the client disconnects. `source` is the client address as host:port. */
  async serve(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    try {
      const { status, body, location, retryAfterS, allow } = await this.#answer(path, request, source);
      const headers = {
        ...(location && { Location: location }),
        ...(retryAfterS && { 'Retry-After': retryAfterS }),
        ...(allow && { Allow: allow }),
      };
      send(response, status, body, headers);
    } catch (error) {
      const { status, message: detail, headers } = toRefusal(error);
      const schemas = ['urn:ietf:params:scim:api:messages:2.0:Error'];
      send(response, status, JSON.stringify({ schemas, status: String(status), detail }), headers);
    }
  }

  async #answer(path: string, request: IncomingMessage, source: string): Promise<wire.ScimResponse> {
    const { method = '', url = '', headers } = request;
    if (!`${path}/`.startsWith(`${BASE_PATH}/`))
      throw new HttpStatusError(404, `The base URL must end in ${BASE_PATH}.`);
    const [, token] = /^Bearer +(\S{1,256})$/i.exec(headers.authorization ?? '') ?? [];
    if (token === undefined) throw new HttpStatusError(401, 'Send the SCIM token as a bearer token.');
    const hash = createHash('sha256').update(token).digest('hex');
    const call = async (
      own: Pick<wire.ScimRequest, 'method' | 'path' | 'query' | 'body'>,
    ): Promise<wire.ScimResponse> => {
      const common = { token, baseUrl: `https://${headers.host}${BASE_PATH}`, address: extractHost(source) };
      const answer = await this.#forward({ ...own, ...common }, DEADLINE_MS);
      if (answer.status < 300) this.#accepted.set(hash, true);
      else if (answer.status === 401 && this.#accepted.get(hash) === true) this.#accepted.set(hash, false);
      return answer;
    };
    if (this.#accepted.get(hash) !== true) {
      // The token is checked before the body is read, so that anonymous clients cannot fill the memory.
      enforceRateLimit(this.#unknownTokens, source);
      const check = await call({ method: 'GET', path: '/ServiceProviderConfig', query: '', body: '' });
      if (check.status !== 200) return check;
    }
    const query = url.includes('?') ? url.slice(url.indexOf('?') + 1) : '';
    return withLargeBody(request, { caller: `scim/${hash}`, mostBytes: MAX_BODY_BYTES }, (body) =>
      call({ method, path: path.slice(BASE_PATH.length), query, body: String(body) }),
    );
  }
}

/** Every failure to reach a registry is a 503, which identity providers retry. */
function toRefusal(error: unknown): HttpStatusError {
  if (error instanceof HttpStatusError) return error;
  if (!(error instanceof StatusError)) throw error;
  const detail =
    error.code === Status.UNIMPLEMENTED
      ? 'The registry does not support SCIM. It needs the built-in CA.'
      : `The request was not completed: ${error.detail}. Try again.`;
  return new HttpStatusError(503, detail, { 'Retry-After': 5 });
}

function send(response: ServerResponse, status: number, body: string, headers: OutgoingHttpHeaders): void {
  sendResponse(response, status, body, {
    'Content-Type': 'application/scim+json',
    ...(status === 401 && { 'WWW-Authenticate': 'Bearer' }),
    // Close the connection if the body is unread, or the rest would be parsed as the next request.
    ...(!response.req.complete && { Connection: 'close' }),
    ...headers,
  });
}
