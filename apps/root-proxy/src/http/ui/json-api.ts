import type { IncomingMessage, ServerResponse } from 'node:http';
import { JsonApiError, JsonGateway, writeJsonResponse, toJsonRequest } from '@xylem/grpc/json';
import type { JsonRoute } from '@xylem/grpc/json';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { readRequestBody } from '@xylem/proxy/http/respond';
import type { BrowserRpcBridge } from './rpc-bridge.ts';

const ELSEWHERE = "path not found; the registry's part of the API needs a client certificate, so use xylem api";

/** Serves the root proxy's part of the public JSON API to the holder of an access token. See docs/reference/api.md. */
export class RootProxyJsonApi {
  readonly #calls: BrowserRpcBridge;
  readonly #gateway: JsonGateway;

  constructor(routes: readonly JsonRoute[], calls: BrowserRpcBridge, onError: (where: string, cause: unknown) => void) {
    this.#calls = calls;
    this.#gateway = new JsonGateway({ routes, onError, notFound: ELSEWHERE });
  }

  /** Whether the API has this path. */
  serves(path: string): boolean {
    return this.#gateway.serves(path);
  }

  /** @param enter Authenticates the user. Rejects with an HttpStatusError. */
  async serve(request: IncomingMessage, response: ServerResponse, enter: () => Promise<UserPrincipal>): Promise<void> {
    const read = (): Promise<Buffer> => readRequestBody(request).catch(rethrowAsJsonError);
    const answer = await this.#gateway.answer(toJsonRequest(request, read), async (path) => {
      const principal = await enter().catch(rethrowAsJsonError);
      return (bytes) => this.#calls.call(path, bytes, principal);
    });
    // Close the connection if the body is unread, or the rest would be parsed as the next request.
    if (!request.complete) response.setHeader('connection', 'close');
    writeJsonResponse(response, answer);
  }
}

function rethrowAsJsonError(error: unknown): never {
  if (!(error instanceof HttpStatusError)) throw error;
  if (error.status === 413) throw new JsonApiError('too-large', error.message);
  if (error.status !== 401) throw new JsonApiError('unavailable', error.message);
  const message =
    'the access token is missing or no longer valid; send the output of xylem login --print-token as a bearer token';
  throw new JsonApiError('unauthenticated', message, { 'www-authenticate': 'Bearer' });
}
