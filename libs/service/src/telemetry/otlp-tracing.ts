import {
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  defaultTextMapGetter,
  defaultTextMapSetter,
  trace,
} from '@opentelemetry/api';
import {
  TRACE_PARENT_HEADER,
  W3CTraceContextPropagator,
  getNumberFromEnv,
  getStringFromEnv,
  setGlobalErrorHandler,
} from '@opentelemetry/core';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { detectResources, resourceAttributesEnvDetector, resourceFromAttributes } from '@opentelemetry/resources';
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  BatchSpanProcessor,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import type { Sampler } from '@opentelemetry/sdk-trace';
import { ATTRIBUTE } from './names.ts';
import type { SpanHandle, SpanOptions, Tracing } from './tracing.ts';

const KINDS = { internal: SpanKind.INTERNAL, server: SpanKind.SERVER, client: SpanKind.CLIENT } as const;
/** Maximum number of spans waiting for export (about 2 MiB). Further spans are dropped. */
const QUEUE_LIMIT_SPANS = 2_048;
const EXPORT_DELAY_MS = 1_000;
const EXPORT_TIMEOUT_MS = 5_000;
const PROPAGATOR = new W3CTraceContextPropagator();

/**
 * Exports spans in batches to `<endpoint>/v1/traces` as OTLP/HTTP JSON, calling `onExportError` for each lost batch.
 * Honours the standard OTEL_TRACES_SAMPLER, OTEL_TRACES_SAMPLER_ARG and OTEL_RESOURCE_ATTRIBUTES variables.
 */
export function createTracing(
  endpoint: string,
  resource: Readonly<Record<string, string>>,
  onExportError: (detail: string) => void,
): Tracing {
  setGlobalErrorHandler((error) => onExportError(typeof error === 'string' ? error : (error.message ?? 'unknown')));
  const exporter = new OTLPTraceExporter({
    url: `${endpoint.replace(/\/+$/, '')}/v1/traces`,
    timeoutMillis: EXPORT_TIMEOUT_MS,
  });
  const provider = new TracerProvider({
    resource: detectResources({ detectors: [resourceAttributesEnvDetector] }).merge(resourceFromAttributes(resource)),
    sampler: createSampler(getStringFromEnv('OTEL_TRACES_SAMPLER')),
    spanProcessors: [
      new BatchSpanProcessor({
        exporter,
        scheduledDelayMillis: EXPORT_DELAY_MS,
        maxQueueSize: QUEUE_LIMIT_SPANS,
        exportTimeoutMillis: EXPORT_TIMEOUT_MS,
      }),
    ],
  });
  const tracer = provider.getTracer('xylem');
  return {
    startSpan(
      name,
      { traceparent = '', kind = 'internal', attributes = {}, startedMsAgo = 0 }: SpanOptions = {},
    ): SpanHandle {
      const parent = PROPAGATOR.extract(ROOT_CONTEXT, { [TRACE_PARENT_HEADER]: traceparent }, defaultTextMapGetter);
      const span = tracer.startSpan(
        name,
        { kind: KINDS[kind], attributes, startTime: Date.now() - startedMsAgo },
        parent,
      );
      const carrier: Record<string, string> = {};
      PROPAGATOR.inject(trace.setSpan(parent, span), carrier, defaultTextMapSetter);
      let ended = false;
      return {
        traceparent: carrier[TRACE_PARENT_HEADER] ?? '',
        setAttribute: (attribute, value) => void span.setAttribute(attribute, value),
        fail(type, detail) {
          span.setAttribute(ATTRIBUTE.errorType, type).setStatus({ code: SpanStatusCode.ERROR, message: detail });
        },
        end() {
          if (!ended) span.end();
          ended = true;
        },
      };
    },
    async shutdown(deadlineMs) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, deadlineMs);
      // An unreachable collector must not block shutdown.
      await Promise.race([provider.shutdown().catch(() => undefined), promise]);
      clearTimeout(timer);
    },
  };
}

/** Creates the named sampler, which the SDK does not do itself. Unknown names select parentbased_always_on. */
function createSampler(name = ''): Sampler {
  switch (name.replace(/^parentbased_/, '')) {
    case 'always_off':
      return within(name, new AlwaysOffSampler());
    case 'traceidratio':
      return within(name, new TraceIdRatioBasedSampler(getNumberFromEnv('OTEL_TRACES_SAMPLER_ARG') ?? 1));
    case 'always_on':
      return within(name, new AlwaysOnSampler());
    default:
      return new ParentBasedSampler({ root: new AlwaysOnSampler() });
  }
}

function within(name: string, root: Sampler): Sampler {
  return name.startsWith('parentbased_') ? new ParentBasedSampler({ root }) : root;
}
