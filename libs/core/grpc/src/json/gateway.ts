/** Serves unary gRPC methods as JSON over HTTP. See docs/reference/api.md. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { parseJson } from '@xylem/base';
import { explainUnanswered, StatusError } from '../errors.ts';
import { JSON_ERROR_STATUS, JsonApiError, toJsonApiError } from './errors.ts';
import { matchRoutePath, parseRoute } from './routes.ts';
import type { JsonRoute } from './routes.ts';

export interface JsonRequest {
  readonly method: string;
  /** The path and the query. */
  readonly url: string;
  /** Reads the body for the gRPC method at `path`. It is called only once the caller is authorized. */
  readonly body: (path: string) => Promise<Buffer>;
}

export interface JsonResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

/** Calls a method with an encoded request. Rejects with a StatusError. */
export type EncodedCall = (request: Buffer) => Promise<Buffer>;

export interface JsonGatewayOptions {
  readonly routes: readonly JsonRoute[];
  /** The error message for a path that matches no route. */
  readonly notFound: string;
  /** Called with unexpected errors, whose details are never sent to the caller. */
  readonly onError: (where: string, cause: unknown) => void;
}

export class JsonGateway {
  readonly #options: JsonGatewayOptions;

  constructor(options: JsonGatewayOptions) {
    this.#options = options;
  }

  /** Whether a route has this URL's path, with any verb. */
  serves(url: string): boolean {
    const [path = ''] = url.split('?', 1);
    return this.#options.routes.some(({ route }) => matchRoutePath(route, path) !== undefined);
  }

  /** Returns the path of the route that serves a request, such as `/v1/users/{name}`. */
  findTemplate(method: string, url: string): string | undefined {
    const [path = ''] = url.split('?', 1);
    const found = this.#options.routes.find(
      ({ route }) => route.startsWith(`${method} `) && matchRoutePath(route, path) !== undefined,
    );
    return found && parseRoute(found.route).template;
  }

  /**
   * Handles a request. Never rejects.
   *
   * @param authorize Returns a function that invokes the gRPC method as this caller, or throws a StatusError or a
   * JsonApiError.
   */
  answer(request: JsonRequest, authorize: (path: string) => EncodedCall | Promise<EncodedCall>): Promise<JsonResponse> {
    return this.dispatch(request, async (route, values) => {
      const [path = ''] = request.url.split('?', 1);
      const call = await authorize(route.path);
      const sent = await request.body(route.path);
      const body = parseRoute(route.route).hasBody ? sent : undefined;
      // Reject an unexpected body instead of ignoring it, because the caller may have meant it to narrow a deletion.
      if (body === undefined && sent.length > 0)
        throw new JsonApiError('invalid', `${request.method} takes no body; send the fields as query parameters`);
      // Imported lazily, because the descriptors are large and many processes never see a JSON request.
      const { decodeResponse, encodeRequest, findMethod } = await import('./transcoding.ts');
      const method = findMethod(route.path);
      const query = new URLSearchParams(request.url.slice(path.length));
      const encoded = encodeRequest(method, { path: values, query, body }, route.maxValues);
      const answer = await call(encoded).catch((error: unknown) => {
        // Parsing a large body again takes four times its size in memory, so an ordinary refusal does without it.
        if (!(error instanceof StatusError && error.isUnanswered)) throw error;
        const fields = body === undefined ? { checkOnly: query.get('checkOnly') === 'true' } : parseJson(String(body));
        const explained = explainUnanswered(error, route.path, fields);
        throw toJsonApiError(explained) ?? explained;
      });
      const response = decodeResponse(method, answer);
      if (readField(response, route.foundIf) === false) throw new JsonApiError('not-found', `${path} does not exist`);
      const problems = readField(response, route.problemsIn);
      if (Array.isArray(problems) && problems.length > 0) {
        const error = 'the document has errors, which are listed under problems; nothing was changed';
        return { status: 400, headers: {}, text: JSON.stringify({ code: 'invalid', error, problems }) };
      }
      return { status: route.creates === true ? 201 : 200, headers: {}, text: JSON.stringify(response) };
    });
  }

  /** Finds a request's route and passes it to `respond`, whose errors become responses. Never rejects. */
  async dispatch(
    { method, url }: JsonRequest,
    respond: (route: JsonRoute, values: ReadonlyMap<string, string>) => Promise<JsonResponse>,
  ): Promise<JsonResponse> {
    let [where, called] = ['the JSON API', ''];
    try {
      const { route, values } = this.#find(method, url.split('?', 1)[0] ?? '');
      [where, called] = [route.route, route.path];
      return await respond(route, values);
    } catch (error) {
      const known = toJsonApiError(explainUnanswered(error, called, undefined));
      if (known === undefined) this.#options.onError(where, error);
      const { code, message, explanation, headers } =
        known ?? new JsonApiError('internal', "internal error; see the server's log");
      return { status: JSON_ERROR_STATUS[code], headers, text: JSON.stringify({ code, error: message, explanation }) };
    }
  }

  #find(method: string, path: string): { readonly route: JsonRoute; readonly values: ReadonlyMap<string, string> } {
    const matches = this.#options.routes.flatMap((route) => {
      const values = matchRoutePath(route.route, path);
      return values === undefined ? [] : [{ route, values, verb: parseRoute(route.route).verb }];
    });
    const found = matches.find(({ verb }) => verb === method);
    if (found !== undefined) return found;
    if (matches.length === 0) throw new JsonApiError('not-found', this.#options.notFound);
    const allow = matches.map(({ verb }) => verb).join(', ');
    throw new JsonApiError('method-not-allowed', `method not allowed; use ${allow}`, { allow });
  }
}

/** @param path Field names separated by dots. */
function readField(message: unknown, path: string | undefined): unknown {
  return path?.split('.').reduce<unknown>((at, name) => Reflect.get(Object(at), name), message);
}

/** Adapts a request of Node's HTTP server. `read` reads the body, within the server's limits. */
export function toJsonRequest(
  { method = '', url = '', headers }: IncomingMessage,
  read: JsonRequest['body'],
): JsonRequest {
  const body = async (path: string): Promise<Buffer> => {
    const bytes = await read(path);
    if (bytes.length === 0 || /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '')) return bytes;
    throw new JsonApiError('unsupported-media-type', 'the body is not JSON; send Content-Type: application/json');
  };
  return { method, url, body };
}

export function writeJsonResponse(response: ServerResponse, { status, headers, text }: JsonResponse): void {
  if (response.headersSent || response.destroyed) return;
  response.writeHead(status, {
    'content-type': 'application/json',
    'content-length': Buffer.byteLength(text),
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    ...headers,
  });
  response.end(text);
}
