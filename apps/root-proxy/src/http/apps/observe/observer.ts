/** The one place that sees every request to an app. It feeds traces, metrics, the log, the Apps page and shares' owners. */
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { now } from '@xylem/proxy/clock';
import { EVENT, METRIC } from '@xylem/service';
import type { LabelledCounter, LabelledHistogram, Telemetry } from '@xylem/service';
import type { peer } from '@xylem/wire/peer';
import type { RequestLogSender } from '../../../tunnels/request-log.ts';
import { describeForOwner } from '../shares.ts';
import type { Arrival } from '../types.ts';
import { ObservedRequest } from './observed-request.ts';
import type { RequestListener } from './observed-request.ts';
import { RecentRequests } from '../../../telemetry/recent-requests.ts';
import { redactPath } from './redact-path.ts';
import { RequestSpans, readTraceId } from './request-spans.ts';

/** Users choose the names of shares, and visitors those of unknown hosts. Neither of these two can be a host name. */
const [SHARES, UNKNOWN] = ['(shares)', '(unknown)'];
const MAX_LOGGED_CHARACTERS = 255;

interface RequestObserverDeps {
  readonly telemetry: Pick<Telemetry, 'log' | 'metrics' | 'tracing'>;
  readonly served: DialAuthorizer['served'];
  readonly shareLog: Pick<RequestLogSender, 'add'>;
  readonly isLogged: boolean;
}

export class RequestObserver implements RequestListener {
  readonly #deps: RequestObserverDeps;
  readonly #recent = new RecentRequests();
  readonly #seconds: LabelledHistogram<'app'>;
  readonly #errors: LabelledCounter<'app'>;

  constructor(deps: RequestObserverDeps) {
    this.#deps = deps;
    // At the limit on series, idle apps make room for those that are in use.
    const keep = ({ app }: { readonly app: string }, isFull: boolean): boolean =>
      this.isKnown(app) && (!isFull || this.#recent.has(app, now()));
    this.#seconds = deps.telemetry.metrics.labelledHistogram(METRIC.appRequestSeconds, [], keep);
    this.#errors = deps.telemetry.metrics.labelledCounter(METRIC.appRequestErrors, [], keep);
  }

  /** The caller must `end` the result. */
  begin(arrival: Arrival): ObservedRequest {
    const { served, telemetry } = this.#deps;
    const shareSite = served.shares.byHost.get(arrival.host)?.leaf;
    const app = shareSite === undefined ? this.#nameApp(arrival.host) : SHARES;
    const spans = telemetry.tracing.isEnabled ? new RequestSpans(telemetry.tracing, arrival, app) : undefined;
    return new ObservedRequest(arrival, { app, shareSite, spans }, this);
  }

  /** Reports whether requests are counted under a name now. A removed app is not. */
  isKnown(app: string): boolean {
    const { served } = this.#deps;
    return app === SHARES || app === UNKNOWN || served.apps.has(app) || served.published.has(app);
  }

  listRecent(): readonly peer.AppRequestCounts[] {
    return this.#recent.list(now());
  }

  /** A request counts as soon as its response begins, because a download or an event stream can last for hours. */
  responded(request: ObservedRequest): void {
    const { app, shareSite, status, firstByteMs } = request;
    this.#seconds.record({ app }, firstByteMs / 1_000);
    this.#recent.add(app, firstByteMs, now());
    // Prometheus sees the first error as an increase only if the series was 0 before.
    if (status >= 500) this.#countError(app);
    else this.#errors.add({ app }, 0);
    if (shareSite === undefined) return;
    const logged = describeForOwner(request);
    if (logged !== undefined) this.#deps.shareLog.add(shareSite, logged);
  }

  ended(request: ObservedRequest): void {
    if (request.isCutOff && request.status < 500) this.#countError(request.app);
    if (this.#deps.isLogged) this.#log(request);
  }

  #nameApp(host: string): string {
    const { served } = this.#deps;
    const key = served.findApp(host)?.key;
    if (key !== undefined) return key;
    if (served.published.has(host)) return host;
    return served.isVacantShare(host) ? SHARES : UNKNOWN;
  }

  #countError(app: string): void {
    this.#errors.add({ app });
    this.#recent.addError(app, now());
  }

  #log({ arrival, exchange, app, user, status, cause, dialMs, firstByteMs, spans }: ObservedRequest): void {
    this.#deps.telemetry.log.info(EVENT.appRequest, {
      app,
      host: arrival.host.slice(0, MAX_LOGGED_CHARACTERS),
      user,
      source: arrival.source,
      method: exchange.method.slice(0, MAX_LOGGED_CHARACTERS),
      path: redactPath(exchange.target),
      status,
      cause: cause || undefined,
      dialMs: dialMs === undefined ? undefined : Math.round(dialMs),
      firstByteMs: Math.round(firstByteMs),
      durationMs: Math.round(now() - arrival.receivedAt),
      trace_id: readTraceId(spans?.traceparent ?? exchange.headers['traceparent']),
    });
  }
}
