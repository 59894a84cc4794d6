import { installTrustedCas, withDeadline } from '@xylem/net';
import {
  DiagLogLevel,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  createContextKey,
  defaultTextMapGetter,
  defaultTextMapSetter,
  diag,
  trace,
} from '@opentelemetry/api';
import {
  TRACE_PARENT_HEADER,
  W3CTraceContextPropagator,
  globalErrorHandler,
  setGlobalErrorHandler,
} from '@opentelemetry/core';
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { detectResources, resourceAttributesEnvDetector, resourceFromAttributes } from '@opentelemetry/resources';
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  BatchSpanProcessor,
  ParentBasedSampler,
  RandomIdGenerator,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import type { Exception } from '@opentelemetry/api';
import type { IdGenerator, Sampler } from '@opentelemetry/sdk-trace';
import type { TracingSettings } from './config.ts';
import { ATTRIBUTE } from './names.ts';
import type { SpanHandle, SpanOptions, Tracing } from './tracing.ts';

const KINDS = { internal: SpanKind.INTERNAL, server: SpanKind.SERVER, client: SpanKind.CLIENT } as const;
/** Maximum number of spans waiting for export (about 2 MiB). Further spans are dropped. */
const QUEUE_LIMIT_SPANS = 2_048;
const BATCH_SPANS = 512;
const EXPORT_DELAY_MS = 1_000;
const EXPORT_TIMEOUT_MS = 5_000;
const PROPAGATOR = new W3CTraceContextPropagator();
const IS_UNTRUSTED = createContextKey('xylem: the parent is untrusted');
const UNTRUSTED_CONTEXT = ROOT_CONTEXT.setValue(IS_UNTRUSTED, true);

export interface OtlpTracingOptions {
  readonly settings: TracingSettings;
  /** Default resource attributes. OTEL_RESOURCE_ATTRIBUTES and OTEL_SERVICE_NAME override them. */
  readonly resource: Readonly<Record<string, string>>;
  /** Called for each problem with the settings, such as an unreadable certificate file. */
  readonly onWarning: (text: string) => void;
  /** Called for each batch that could not be exported. */
  readonly onExportError: (detail: string) => void;
}

/** Exports spans in batches over OTLP/HTTP. */
export function createTracing(options: OtlpTracingOptions): Tracing {
  setGlobalErrorHandler((error) => options.onExportError(describeExportError(error)));
  // The SDK reports invalid variables only to its diagnostic logger.
  const [warn, ignore] = [options.onWarning, (): void => undefined];
  diag.setLogger({ error: warn, warn, info: ignore, debug: ignore, verbose: ignore }, DiagLogLevel.WARN);
  // The SDK has no option for the trace ID of one span, but it asks its generator during `startSpan`.
  let chosenTraceId: string | undefined;
  const random = new RandomIdGenerator();
  const provider = createProvider(options, {
    generateTraceId: () => chosenTraceId ?? random.generateTraceId(),
    generateSpanId: () => random.generateSpanId(),
  });
  diag.disable();
  const tracer = provider.getTracer('xylem');
  return {
    isEnabled: true,
    startSpan(name, spanOptions: SpanOptions = {}): SpanHandle {
      const { traceparent = '', traceId, kind = 'internal', attributes = {}, startedMsAgo = 0 } = spanOptions;
      chosenTraceId = traceId;
      const context = spanOptions.isParentUntrusted === true ? UNTRUSTED_CONTEXT : ROOT_CONTEXT;
      const parent = PROPAGATOR.extract(context, { [TRACE_PARENT_HEADER]: traceparent }, defaultTextMapGetter);
      // Given a start time, the SDK measures whole milliseconds, and Jaeger warns about a span that lasts 0 ms.
      const start = startedMsAgo > 0 && { startTime: Date.now() - startedMsAgo };
      const span = tracer.startSpan(name, { kind: KINDS[kind], attributes, ...start }, parent);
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
      // An unreachable collector must not block shutdown.
      await withDeadline(provider.shutdown().catch(globalErrorHandler), deadlineMs);
    },
  };
}

function createProvider({ settings, resource }: OtlpTracingOptions, idGenerator: IdGenerator): TracerProvider {
  const { url, protocol, serviceName, maxAttributes, maxAttributeLength, maxBatchSize } = settings;
  const { requestTimeoutMs = EXPORT_TIMEOUT_MS, exportTimeoutMs = requestTimeoutMs } = settings;
  const { exportDelayMs = EXPORT_DELAY_MS, maxQueueSize = QUEUE_LIMIT_SPANS } = settings;
  if (URL.parse(url)?.protocol === 'https:') installTrustedCas();
  const Exporter = protocol === 'http/json' ? JsonExporter : ProtobufExporter;
  return new TracerProvider({
    resource: resourceFromAttributes(resource)
      .merge(detectResources({ detectors: [resourceAttributesEnvDetector] }))
      .merge(resourceFromAttributes(serviceName === undefined ? {} : { 'service.name': serviceName })),
    sampler: createSampler(settings),
    idGenerator,
    spanLimits: {
      ...(maxAttributes !== undefined && { attributeCountLimit: maxAttributes }),
      ...(maxAttributeLength !== undefined && { attributeValueLengthLimit: maxAttributeLength }),
    },
    spanProcessors: [
      new BatchSpanProcessor({
        exporter: new Exporter({ url, timeoutMillis: requestTimeoutMs }),
        scheduledDelayMillis: exportDelayMs,
        maxQueueSize,
        maxExportBatchSize: Math.min(maxBatchSize ?? BATCH_SPANS, maxQueueSize),
        exportTimeoutMillis: exportTimeoutMs,
      }),
    ],
  });
}

function createSampler({ sampler, ratio }: TracingSettings): Sampler {
  const root: Sampler = sampler.endsWith('always_on')
    ? new AlwaysOnSampler()
    : sampler.endsWith('always_off')
      ? new AlwaysOffSampler()
      : new TraceIdRatioBasedSampler(ratio);
  if (!sampler.startsWith('parentbased_')) return root;
  const [parentBased, random]: [Sampler, IdGenerator] = [new ParentBasedSampler({ root }), new RandomIdGenerator()];
  return {
    // An untrusted caller chooses the trace ID too, from which a ratio is decided.
    shouldSample: (context, traceId, ...rest) =>
      context.getValue(IS_UNTRUSTED) === true
        ? root.shouldSample(context, random.generateTraceId(), ...rest)
        : parentBased.shouldSample(context, traceId, ...rest),
    toString: () => parentBased.toString(),
  };
}

/** Describes an export error. An error that combines several connection attempts has only a code and no message. */
function describeExportError(error: Exception): string {
  return typeof error === 'string' ? error : error.message || String(error.code ?? 'unknown error');
}
