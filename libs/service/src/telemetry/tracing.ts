import type { AttributeName, SpanName } from './names.ts';

export type AttributeValue = string | number | boolean;
export type Attributes = Readonly<Partial<Record<AttributeName, AttributeValue>>>;

export interface SpanOptions {
  /** W3C trace context received from the caller; empty or undefined: a new trace. */
  readonly traceparent?: string | undefined;
  readonly kind?: 'internal' | 'server' | 'client';
  readonly attributes?: Attributes;
  /** For a span that is over already. Default 0. */
  readonly startedMsAgo?: number;
}

/** A span that is open. */
export interface SpanHandle {
  /** W3C trace context to hand on; empty when there is none. */
  readonly traceparent: string;
  setAttribute(name: AttributeName, value: AttributeValue): void;
  /** The service, or what it depends on, did not do its work. @param type A word that errors can be counted by. */
  fail(type: string, detail: string): void;
  /** Idempotent. */
  end(): void;
}

/** Without an endpoint spans cost nothing, and trace contexts are passed on as they came. */
export interface Tracing {
  startSpan(name: SpanName, options?: SpanOptions): SpanHandle;
  /** Sends what is left, within the deadline. */
  shutdown(deadlineMs: number): Promise<void>;
}

const TRACEPARENT = /^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$/;

export const SILENT_TRACING: Tracing = {
  startSpan: (_name, { traceparent = '' } = {}) =>
    traceparent !== '' && TRACEPARENT.test(traceparent) ? silentSpan(traceparent) : SILENT_SPAN,
  shutdown: () => Promise.resolve(),
};

function silentSpan(traceparent: string): SpanHandle {
  return { traceparent, setAttribute() {}, fail() {}, end() {} };
}

const SILENT_SPAN = silentSpan('');
