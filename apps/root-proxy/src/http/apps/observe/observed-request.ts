/** Follows one request to an app through its steps. The observer turns the result into metrics and log lines. */
import { ForwardingError, headerValues } from '@xylem/http-proxy';
import type { HeaderList, HttpExchange, UpstreamTransport } from '@xylem/http-proxy';
import { now } from '@xylem/proxy/clock';
import type { AppRequest, Arrival } from '../types.ts';
import type { RequestSpans } from './request-spans.ts';

const MAX_CAUSE_CHARACTERS = 64;

/** Each method is called once for a request. */
export interface RequestListener {
  /** The response begins, or the client has left before that. */
  responded(request: ObservedRequest): void;
  ended(request: ObservedRequest): void;
}

export class ObservedRequest {
  readonly arrival: Arrival;
  readonly exchange: HttpExchange;
  /** The app's configured name, which is never text of the client. */
  readonly app: string;
  /** The site of the share at the request's host. */
  readonly shareSite: string | undefined;
  user = '';
  admittedBy = '';
  /** 0 if the client has left before the response. */
  status = 0;
  /** The response's `Xylem-Outcome`, or why the response was cut off. */
  cause = '';
  isCutOff = false;
  /** Counted from the request's arrival. */
  firstByteMs = 0;
  /** The wait for a connection to the app: a dial and its handshakes, or a busy pool. Undefined if none was needed. */
  dialMs: number | undefined;
  readonly spans: RequestSpans | undefined;
  readonly #listener: RequestListener;
  #forwardedAt: number | undefined;
  #sentAt = 0;
  #connection: Pick<UpstreamTransport, 'connectedAt'> | undefined;
  #isIgnored = false;

  constructor(
    arrival: Arrival,
    { app, shareSite, spans }: Pick<ObservedRequest, 'app' | 'shareSite' | 'spans'>,
    listener: RequestListener,
  ) {
    this.arrival = arrival;
    this.exchange = arrival.exchange;
    this.app = app;
    this.shareSite = shareSite;
    this.spans = spans;
    this.#listener = listener;
    this.exchange.onResponse = ({ status, headers }) => this.#responded(status, headers);
  }

  identified(user: string, admittedBy: AppRequest['authMethod']): void {
    this.user = user;
    this.admittedBy = admittedBy;
  }

  /** Leaves out a request that the client is told to repeat over another version of HTTP. */
  ignore(): void {
    this.#isIgnored = true;
  }

  /** Returns the trace context for the request's dial. */
  forwarding(request: AppRequest): string {
    this.#forwardedAt = now();
    if (this.spans !== undefined) return this.spans.startUpstream(request);
    // An agent that has a collector would follow the sampled flag, which only users may set.
    return this.user === '' ? '' : String(this.exchange.headers['traceparent'] ?? '');
  }

  /** Returns the headers for the app. Without tracing, those of the caller pass through. */
  propagate(fields: HeaderList): HeaderList {
    return this.spans?.propagate(fields) ?? fields;
  }

  sent(connection: Pick<UpstreamTransport, 'connectedAt'>): void {
    this.#sentAt = now();
    this.#connection = connection;
  }

  /** Records the head of the app's own response. */
  answered(status: number): void {
    this.#endUpstream(status);
  }

  /** Records an error of forwarding. One that comes before the response is recorded through the error response. */
  failed(error: unknown): void {
    if (this.status === 0) return;
    this.isCutOff = true;
    this.cause = error instanceof ForwardingError ? error.failure : 'internal';
  }

  end(): void {
    if (this.#isIgnored) return;
    if (this.exchange.onResponse !== undefined) this.#responded(0, []);
    this.spans?.end(this);
    this.#listener.ended(this);
  }

  #responded(status: number, headers: HeaderList): void {
    this.exchange.onResponse = undefined;
    this.status = status;
    this.firstByteMs = now() - this.arrival.receivedAt;
    if (status >= 300) this.cause = headerValues(headers, 'xylem-outcome')[0]?.slice(0, MAX_CAUSE_CHARACTERS) ?? '';
    this.#endUpstream(undefined);
    this.#listener.responded(this);
  }

  /** @param status Undefined if the app has not answered. */
  #endUpstream(status: number | undefined): void {
    if (this.#forwardedAt === undefined) return;
    // A request can be sent as early data, before the app has accepted the connection.
    const connectedAt = this.#connection?.connectedAt?.();
    const readyAt = connectedAt === undefined ? undefined : Math.max(connectedAt, this.#sentAt);
    this.dialMs = (readyAt ?? now()) - this.#forwardedAt;
    this.#forwardedAt = undefined;
    this.spans?.endUpstream(this, status, readyAt);
  }
}
