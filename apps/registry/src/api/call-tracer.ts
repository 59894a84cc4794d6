/**
 * Records the registry's calls as server spans, following OpenTelemetry's semantic conventions for gRPC and HTTP. A span
 * holds nothing from a request's path, query or body, because those may contain secrets.
 */
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { ATTRIBUTE, describeHttpMethod } from '@xylem/service';
import type { Attributes, CallSpanName, Tracing } from '@xylem/service';
import { RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';

/** The statuses that the conventions count as a failure of the server. */
const SERVER_FAULTS: ReadonlySet<number> = new Set([
  Status.UNKNOWN,
  Status.DEADLINE_EXCEEDED,
  Status.UNIMPLEMENTED,
  Status.INTERNAL,
  Status.UNAVAILABLE,
  Status.DATA_LOSS,
]);

/** Calls that get a span only if they fail or their caller sends a trace context. */
const ROUTINE_CALLS: ReadonlySet<string> = new Set(
  [
    // Root proxies make these periodically, or for every site.
    RegistryService.describe,
    RegistryService.listServices,
    RegistryService.reportAgents,
    RegistryService.getLeafPolicy,
    RegistryService.getLeafPolicies,
    // These carry an HTTP request, which has its own span.
    RegistryService.logIn,
    RenewalService.renew,
  ].map(({ path }) => path),
);

/** Longer error responses are not parsed, because a root proxy may have written them. */
const MAX_ERROR_LENGTH = 2_048;

export class CallTracer {
  readonly #tracing: Tracing;

  constructor(tracing: Tracing) {
    this.#tracing = tracing;
  }

  /** Returns a function that takes the call's response and returns it. The span ends when the response settles. */
  startRpc(path: string, address: string, traceparent: string | undefined): <T>(response: Promise<T>) => Promise<T> {
    const startedAt = performance.now();
    const record = (code: number, detail: string): void => {
      const isFault = SERVER_FAULTS.has(code);
      if (!isFault && traceparent === undefined && ROUTINE_CALLS.has(path)) return;
      const [method, status] = [path.slice(1) as CallSpanName, Status[code] ?? String(code)];
      const attributes: Attributes = {
        [ATTRIBUTE.rpcSystem]: 'grpc',
        [ATTRIBUTE.rpcMethod]: method,
        [ATTRIBUTE.rpcStatus]: status,
        [ATTRIBUTE.clientAddress]: address,
      };
      const startedMsAgo = performance.now() - startedAt;
      const span = this.#tracing.startSpan(method, { kind: 'server', traceparent, attributes, startedMsAgo });
      if (isFault) span.fail(status, detail);
      span.end();
    };
    return (response) => {
      void response.then(
        () => record(Status.OK, ''),
        (error: unknown) =>
          error instanceof StatusError ? record(error.code, error.detail) : record(Status.INTERNAL, 'internal error'),
      );
      return response;
    };
  }

  /**
   * Returns a function that ends the span.
   *
   * @param route A declared route, never the text of the request. Undefined if no route matches.
   * @param caller Only a caller with a certificate decides whether its request is sampled.
   */
  startHttp(
    method: string,
    route: string | undefined,
    address: string | undefined,
    traceparent: string | undefined,
    caller: 'authenticated' | 'anonymous',
  ): (response: { readonly status: number; readonly text: string }) => void {
    const known = describeHttpMethod(method);
    const name = [known.name, route].join(' ').trimEnd() as CallSpanName;
    const attributes: Attributes = {
      ...known.attributes,
      [ATTRIBUTE.urlScheme]: 'https',
      ...(route !== undefined && { [ATTRIBUTE.httpRoute]: route }),
      ...(address !== undefined && { [ATTRIBUTE.clientAddress]: address }),
    };
    const isParentUntrusted = caller !== 'authenticated';
    const span = this.#tracing.startSpan(name, { kind: 'server', traceparent, isParentUntrusted, attributes });
    return ({ status, text }) => {
      span.setAttribute(ATTRIBUTE.httpStatus, status);
      if (status >= 500) {
        const { code, error } = readError(text);
        // A machine that waits for approval is answered with 503, although nothing has failed.
        if (code !== 'approval-pending') span.fail(String(status), typeof error === 'string' ? error : '');
      }
      span.end();
    };
  }
}

function readError(text: string): { readonly code?: unknown; readonly error?: unknown } {
  try {
    return text.length > MAX_ERROR_LENGTH ? {} : (Object(JSON.parse(text)) as object);
  } catch {
    return {};
  }
}
