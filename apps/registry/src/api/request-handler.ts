import type { JoinOrigin } from '../ca/token-sources.ts';
import { RegistryRequestError, toRequestError } from '../errors.ts';
import type { EnrolmentRoute } from '../join/operations.ts';

/** Deadline for handling a request. Clients time out after 6 s. */
export const RESPONSE_TIMEOUT_MS = 5_000;

export interface EnrolmentHandlerOptions {
  readonly routes: readonly EnrolmentRoute[];
  /** Called with internal errors, which are never sent to clients. */
  readonly onError: (where: string, cause: unknown) => void;
  /** Called for each response. `code` is `ok` on success. */
  readonly onAnswer: (path: string, code: string, address: string) => void;
}

/** A request that was received over HTTPS or forwarded over gRPC. */
export interface EnrolmentApiRequest {
  readonly method: string;
  readonly path: string;
  /** Client IP address, if known. */
  readonly address: string;
  /** Whether a root proxy composed the request or could read it. */
  readonly isRelayed?: boolean;
  /** Origin of the request. By default, the client connected directly from `address`. */
  readonly origin?: JoinOrigin | undefined;
  /** Reads and parses the JSON body. It is called only if a route matches. */
  readonly body: () => Promise<unknown>;
}

/** The request as passed to a route's handler. */
export type RouteRequest = Pick<EnrolmentApiRequest, 'address' | 'isRelayed' | 'origin'> & { readonly body: unknown };

export interface EnrolmentApiResponse {
  /** HTTP status code. */
  readonly status: number;
  /** Value of the Retry-After header in seconds, if any. */
  readonly retryAfter: number | undefined;
  readonly text: string;
}

/** Dispatches enrolment requests, whether direct or forwarded by a root proxy. See docs/reference/protocol.md. */
export class EnrolmentHandler {
  readonly #options: EnrolmentHandlerOptions;

  constructor(options: EnrolmentHandlerOptions) {
    this.#options = options;
  }

  /** Handles a request. Invalid input produces an error response, never a rejection. */
  async answer(request: EnrolmentApiRequest): Promise<EnrolmentApiResponse> {
    const { routes, onAnswer } = this.#options;
    // Report only known paths, so that clients cannot inject arbitrary values into metrics and logs.
    const where = routes.find(({ path }) => path === request.path)?.path ?? 'unknown';
    const { code, ...answer } = await this.#respond(request, where);
    onAnswer(where, code, request.address);
    return answer;
  }

  async #respond(
    request: EnrolmentApiRequest,
    where: string,
  ): Promise<EnrolmentApiResponse & { readonly code: string }> {
    try {
      return { code: 'ok', status: 200, retryAfter: undefined, text: JSON.stringify(await this.#handle(request)) };
    } catch (error) {
      const {
        status,
        code,
        message,
        remedy,
        retryAfter,
        challenge: mfa,
      } = toRequestError(error) ?? this.#internalError(where, error);
      return { code, status, retryAfter, text: JSON.stringify({ code, error: message, remedy, mfa }) };
    }
  }

  async #handle({ method, path, address, origin, body, isRelayed = false }: EnrolmentApiRequest): Promise<object> {
    const at = this.#options.routes.filter((route) => route.path === path);
    if (at.length === 0) throw new RegistryRequestError('unknown', 'path not found');
    const route = at.find((each) => each.method === method);
    if (route === undefined) throw new RegistryRequestError('unknown', 'method not allowed', '', { status: 405 });
    const input = method === 'POST' ? await body() : undefined;
    const request: RouteRequest = { address, origin, body: input, isRelayed };
    return withDeadline(route.handle(request), route.timeoutMs ?? RESPONSE_TIMEOUT_MS);
  }

  #internalError(where: string, cause: unknown): RegistryRequestError {
    this.#options.onError(where, cause);
    return new RegistryRequestError('internal', 'internal error', 'see the registry log');
  }
}

/**
 * Applies the request deadline. The handler keeps running after a timeout, so a client that retries with the same key
 * receives the handler's result.
 */
async function withDeadline<T>(answer: Promise<T>, timeoutMs: number): Promise<T> {
  const late = Promise.withResolvers<never>();
  const problem = new RegistryRequestError('unavailable', 'the store timed out', 'try again');
  const timer = setTimeout(() => late.reject(problem), timeoutMs);
  try {
    return await Promise.race([answer, late.promise]);
  } finally {
    clearTimeout(timer);
    answer.catch(() => undefined);
  }
}
