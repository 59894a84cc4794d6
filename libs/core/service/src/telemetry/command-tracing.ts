import { VERSION } from '../version.ts';
import { readTracingSettings } from './config.ts';
import type { Tracing } from './tracing.ts';

/** Limits how long an unreachable collector can keep a command from exiting. */
const REQUEST_TIMEOUT_MS = 1_000;

/**
 * Sets up tracing for a CLI command from the OTEL_* variables. Spans continue the trace in TRACEPARENT, if any. If
 * tracing is off, it resolves with undefined and does not load the SDK.
 */
export async function startCommandTracing(warn: (text: string) => void): Promise<Tracing | undefined> {
  const settings = readTracingSettings(undefined, warn);
  if (settings === undefined) return undefined;
  const { createTracing } = await import('./otlp-tracing.ts');
  // A command can be killed at any time, so it exports each span right away.
  const { requestTimeoutMs = REQUEST_TIMEOUT_MS, exportDelayMs = 0, traceparent } = settings;
  let hasWarned = false;
  const tracing = createTracing({
    settings: { ...settings, requestTimeoutMs, exportDelayMs },
    resource: { 'service.name': 'xylem-cli', 'service.version': VERSION },
    onWarning: warn,
    onExportError(detail) {
      const remedy = 'check OTEL_EXPORTER_OTLP_ENDPOINT, or set OTEL_SDK_DISABLED=true';
      if (!hasWarned) warn(`cannot export spans to ${new URL(settings.url).origin}: ${detail}; ${remedy}`);
      hasWarned = true;
    },
  });
  return { ...tracing, startSpan: (name, options) => tracing.startSpan(name, { traceparent, ...options }) };
}
