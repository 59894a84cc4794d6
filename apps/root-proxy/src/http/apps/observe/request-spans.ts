/**
 * The spans of one request to an app, following OpenTelemetry's conventions for HTTP: a server span for the client's
 * request, and below it a client span for the request to the app. The dial and the wait for the app are its children.
 */
import { portNumber } from '@xylem/base';
import { withHeader, withoutHeaders } from '@xylem/http-proxy';
import type { HeaderList } from '@xylem/http-proxy';
import { now } from '@xylem/proxy/clock';
import { extractHost } from '@xylem/proxy/net/clients';
import { ATTRIBUTE, SPAN, describeHttpMethod } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import type { AppRequest, Arrival } from '../types.ts';
import { redactPath } from './redact-path.ts';

const MAX_HEADER_CHARACTERS = 255;
const TRACEPARENT = /^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(?:-|$)/;

interface Outcome {
  readonly user: string;
  readonly status: number;
  readonly cause: string;
  readonly isCutOff: boolean;
}

export function readTraceId(traceparent: string | readonly string[] = ''): string | undefined {
  return TRACEPARENT.exec(String(traceparent))?.[1];
}

function isSampled(traceparent: string): boolean {
  return Number.parseInt(traceparent.slice(-2), 16) % 2 === 1;
}

export class RequestSpans {
  readonly #tracing: Tracing;
  readonly #method: ReturnType<typeof describeHttpMethod>;
  readonly #path: string;
  readonly #server: SpanHandle;
  readonly #isCallersTrace: boolean;
  #client: SpanHandle | undefined;

  constructor(tracing: Tracing, { exchange, host, scheme, source, receivedAt }: Arrival, app: string) {
    this.#tracing = tracing;
    this.#method = describeHttpMethod(exchange.method);
    this.#path = redactPath(exchange.target);
    const { traceparent = '', 'user-agent': userAgent } = exchange.headers;
    this.#server = tracing.startSpan(this.#method.name, {
      kind: 'server',
      traceparent: String(traceparent),
      isParentUntrusted: true,
      startedMsAgo: now() - receivedAt,
      attributes: {
        ...this.#method.attributes,
        [ATTRIBUTE.urlScheme]: scheme,
        [ATTRIBUTE.urlPath]: this.#path,
        [ATTRIBUTE.serverAddress]: host.slice(0, MAX_HEADER_CHARACTERS),
        [ATTRIBUTE.clientAddress]: extractHost(source),
        [ATTRIBUTE.app]: app,
        ...(userAgent !== undefined && { [ATTRIBUTE.userAgent]: userAgent.slice(0, MAX_HEADER_CHARACTERS) }),
      },
    });
    this.#isCallersTrace = readTraceId(traceparent) === readTraceId(this.traceparent);
  }

  get traceparent(): string {
    return this.#server.traceparent;
  }

  /** Returns the trace context of the client span. */
  startUpstream({ app }: AppRequest): string {
    const [address, port] = [`${app.node}.${app.leaf}`, portNumber(app.port)];
    this.#client = this.#tracing.startSpan(this.#method.name, {
      kind: 'client',
      traceparent: this.traceparent,
      attributes: {
        ...this.#method.attributes,
        [ATTRIBUTE.serverAddress]: address,
        [ATTRIBUTE.serverPort]: port,
        [ATTRIBUTE.urlFull]: `${app.options?.trust === undefined ? 'http' : 'https'}://${address}:${port}${this.#path}`,
      },
    });
    return this.#client.traceparent;
  }

  /** `tracestate` belongs to the caller's trace, so it is dropped if that is not continued. */
  propagate(fields: HeaderList): HeaderList {
    // An app follows its parent's sampled flag, so the context of an unsampled span would turn the app's own traces off.
    if (!isSampled(this.traceparent)) return fields;
    const kept = this.#isCallersTrace ? fields : withoutHeaders(fields, 'tracestate');
    return withHeader(kept, 'traceparent', (this.#client ?? this.#server).traceparent);
  }

  /**
   * @param appStatus Undefined if the app has not answered.
   * @param readyAt When the request had a connection. Undefined if it got none.
   */
  endUpstream({ status, cause }: Outcome, appStatus: number | undefined, readyAt: number | undefined): void {
    const span = this.#client;
    if (span === undefined) return;
    if (readyAt !== undefined)
      this.#tracing.startSpan(SPAN.appWait, { traceparent: span.traceparent, startedMsAgo: now() - readyAt }).end();
    if (appStatus !== undefined) {
      span.setAttribute(ATTRIBUTE.httpStatus, appStatus);
      if (appStatus >= 400) span.fail(String(appStatus), '');
    } else if (status !== 0) span.fail(cause || String(status), '');
    span.end();
  }

  end({ user, status, cause, isCutOff }: Outcome): void {
    const span = this.#server;
    if (user !== '') span.setAttribute(ATTRIBUTE.user, user);
    // As for a dial, a client that leaves is not a failure of the server.
    if (status === 0) span.setAttribute(ATTRIBUTE.errorType, 'cancelled');
    else span.setAttribute(ATTRIBUTE.httpStatus, status);
    if (isCutOff) span.fail(cause, 'the response was cut off');
    else if (status >= 500) span.fail(String(status), cause);
    span.end();
  }
}
