/** Sends requests to the public JSON API: to a registry over HTTPS, or to a root proxy over gRPC. */
import { request as httpRequest } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { describeUnknownOutcome, errorMessage, parseJson } from '@xylem/base';
import { HTTP1_PROTOCOL, openMutualTls } from '@xylem/connection';
import { encodedMethod } from '@xylem/grpc';
import { JsonGateway, ROOT_PROXY_ROUTES } from '@xylem/grpc/json';
import { clientTransport, readBody } from '@xylem/net';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { parseTimeout, toAdminError } from '@xylem/client/admin/admin-client';
import { openAdminRoute } from '@xylem/client/admin/admin-route';
import type { AdminFlags } from '@xylem/client/admin/admin-route';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { selectAdminClient } from '../../shared/admin/local-admin.ts';

export interface ApiRequest {
  readonly method: string;
  /** The path and the query. */
  readonly url: string;
  readonly body: string;
}

export interface ApiResponse {
  readonly status: number;
  readonly text: string;
}

const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;

/** Resolves with the response, whatever its HTTP status. Rejects with a CommandError if no response arrives. */
export function sendApiRequest(flags: AdminFlags, request: ApiRequest): Promise<ApiResponse> {
  const onError = (_where: string, cause: unknown): never => {
    throw cause;
  };
  const gateway = new JsonGateway({ routes: ROOT_PROXY_ROUTES, notFound: '', onError });
  if (!gateway.serves(request.url)) return sendToRegistry(flags, request);
  // Translate the request to gRPC, which works wherever other commands work. The web port may have an untrusted
  // certificate or be behind a CDN.
  const { config } = selectAdminClient(flags);
  const json = { ...request, body: async () => Buffer.from(request.body) };
  return withRootProxy(config, (channel) =>
    gateway.answer(json, (path) => (bytes) => channel.unary(encodedMethod(path), bytes, config.timeoutMs)),
  );
}

async function sendToRegistry(flags: AdminFlags, { method, url, body }: ApiRequest): Promise<ApiResponse> {
  const timeoutMs = parseTimeout(flags);
  const route = openAdminRoute(flags);
  const transport = route.isThroughRootProxy ? clientTransport() : undefined;
  const { socket } = await openMutualTls({ ...route, transport, timeoutMs }, HTTP1_PROTOCOL)
    .catch((error: unknown) => Promise.reject(toAdminError(error, route) as Error))
    .finally(() => route.tls.close());
  try {
    const headers = { host: route.serverName, ...(body !== '' && { 'content-type': 'application/json' }) };
    const options = { method, path: url, headers, signal: AbortSignal.timeout(timeoutMs) };
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      httpRequest({ ...options, createConnection: () => socket }, resolve)
        .on('error', reject)
        .end(body),
    );
    return { status: response.statusCode ?? 0, text: String(await readBody(response, MAX_RESPONSE_BYTES)) };
  } catch (error) {
    const message = `no response from the registry: ${errorMessage(error)}`;
    if (!isChange({ method, url, body })) throw new CommandError(STATUS.unavailable, message, { cause: error });
    throw new CommandError(STATUS.temporary, `${message}; ${describeUnknownOutcome('audit')}`, { cause: error });
  } finally {
    socket.destroy();
  }
}

function isChange({ method, url, body }: ApiRequest): boolean {
  const { pathname, searchParams } = new URL(url, 'https://api.invalid');
  const isDryRun =
    searchParams.get('checkOnly') === 'true' || Reflect.get(Object(parseJson(body)), 'checkOnly') === true;
  return method !== 'GET' && pathname !== '/v1/resources/diff' && !isDryRun;
}
