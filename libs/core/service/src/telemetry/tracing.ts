import type { AttributeName, SpanName } from './names.ts';

export type AttributeValue = string | number | boolean;
export type Attributes = Readonly<Partial<Record<AttributeName, AttributeValue>>>;

export interface SpanOptions {
  /** W3C trace context received from the caller. A new trace is started if it is empty or undefined. */
  readonly traceparent?: string | undefined;
  /** Whether anyone could have sent `traceparent`. The span then joins that trace, but is sampled like a new one. */
  readonly isParentUntrusted?: boolean;
  /** The ID of the new trace, as 32 hexadecimal digits, if `traceparent` is absent. Random by default. */
  readonly traceId?: string;
  readonly kind?: 'internal' | 'server' | 'client';
  readonly attributes?: Attributes;
  /** Backdates the span's start, to record an operation after it has finished. Default 0. */
  readonly startedMsAgo?: number;
}

export interface SpanHandle {
  /** W3C trace context to propagate, or an empty string if there is none. */
  readonly traceparent: string;
  setAttribute(name: AttributeName, value: AttributeValue): void;
  /** Marks the span as failed. `type` is a low-cardinality error class, recorded as `error.type`. */
  fail(type: string, detail: string): void;
  /** Ends the span. Further calls have no effect. */
  end(): void;
}

/** The name that the semantic conventions give a call's span: a gRPC method, or an HTTP method with or without a route. */
export type CallSpanName = `${string}/${string}` | Uppercase<string>;

/** Creates spans. Without a collector, spans are no-ops and trace contexts are propagated unchanged. */
export interface Tracing {
  /** Whether spans are exported. Check it before work that only serves a span. */
  readonly isEnabled: boolean;
  startSpan(name: SpanName | CallSpanName, options?: SpanOptions): SpanHandle;
  /** Flushes pending spans, waiting at most `deadlineMs`. */
  shutdown(deadlineMs: number): Promise<void>;
}

const TRACEPARENT = /^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$/;

export const NOOP_TRACING: Tracing = {
  isEnabled: false,
  startSpan: (_name, { traceparent = '' } = {}) =>
    traceparent !== '' && TRACEPARENT.test(traceparent) ? createNoopSpan(traceparent) : NOOP_SPAN,
  shutdown: () => Promise.resolve(),
};

function createNoopSpan(traceparent: string): SpanHandle {
  return { traceparent, setAttribute() {}, fail() {}, end() {} };
}

const NOOP_SPAN = createNoopSpan('');
