/**
 * Reads the tracing settings from OpenTelemetry's standard environment variables. This module does not load the SDK, so
 * tracing adds no overhead to a process without a collector. The exporter itself reads the variables for headers,
 * compression and TLS.
 */

const PROTOCOLS = ['http/protobuf', 'http/json'] as const;
const SAMPLERS = [
  'always_on',
  'always_off',
  'traceidratio',
  'parentbased_always_on',
  'parentbased_always_off',
  'parentbased_traceidratio',
] as const;
const DEFAULT_ENDPOINT = 'http://localhost:4318';
const MAX_INTEGER = 2 ** 31 - 1;

/** Tracing settings. Each numeric setting is undefined unless an environment variable sets it. */
export interface TracingSettings {
  /** The complete URL that spans are posted to. */
  readonly url: string;
  readonly protocol: (typeof PROTOCOLS)[number];
  readonly serviceName: string | undefined;
  readonly sampler: (typeof SAMPLERS)[number];
  /** The fraction of traces that a `traceidratio` sampler keeps. */
  readonly ratio: number;
  /** The parent context of a command, from the TRACEPARENT variable. */
  readonly traceparent: string | undefined;
  readonly requestTimeoutMs: number | undefined;
  readonly exportTimeoutMs: number | undefined;
  readonly exportDelayMs: number | undefined;
  readonly maxQueueSize: number | undefined;
  readonly maxBatchSize: number | undefined;
  readonly maxAttributes: number | undefined;
  readonly maxAttributeLength: number | undefined;
}

interface Variable {
  readonly name: string;
  readonly value: string;
}

/**
 * Returns the tracing settings, or undefined if tracing is off. As the specification requires, an invalid value causes
 * a warning and never an error.
 *
 * @param configuredEndpoint The value of `telemetry.otlpEndpoint`, which takes precedence over the endpoint variables.
 */
export function readTracingSettings(
  configuredEndpoint: string | undefined,
  warn: (text: string) => void,
  env: NodeJS.ProcessEnv = process.env,
): TracingSettings | undefined {
  const variables = new Variables(env, warn);
  if (variables.choice(['true', 'false'], 'OTEL_SDK_DISABLED') === 'true') return undefined;
  const destination = readDestination(variables, configuredEndpoint);
  if (destination === undefined) return undefined;
  const propagators = variables.find('OTEL_PROPAGATORS');
  if (propagators !== undefined && !splitList(propagators).includes('tracecontext')) {
    variables.ignore(propagators, 'Xylem always propagates tracecontext');
  }
  const sampler = variables.choice(SAMPLERS, 'OTEL_TRACES_SAMPLER') ?? 'parentbased_always_on';
  return {
    ...destination,
    serviceName: variables.find('OTEL_SERVICE_NAME')?.value,
    sampler,
    ratio: sampler.endsWith('traceidratio') ? readRatio(variables) : 1,
    traceparent: variables.find('TRACEPARENT')?.value,
    requestTimeoutMs: variables.timeout('OTEL_EXPORTER_OTLP_TRACES_TIMEOUT', 'OTEL_EXPORTER_OTLP_TIMEOUT'),
    exportTimeoutMs: variables.timeout('OTEL_BSP_EXPORT_TIMEOUT'),
    exportDelayMs: variables.integer(0, 'OTEL_BSP_SCHEDULE_DELAY'),
    maxQueueSize: variables.integer(1, 'OTEL_BSP_MAX_QUEUE_SIZE'),
    maxBatchSize: variables.integer(1, 'OTEL_BSP_MAX_EXPORT_BATCH_SIZE'),
    maxAttributes: variables.integer(0, 'OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT', 'OTEL_ATTRIBUTE_COUNT_LIMIT'),
    maxAttributeLength: variables.integer(
      1,
      'OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT',
      'OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT',
    ),
  };
}

/** Returns the comma-separated methods that replace the standard ones as names of spans, if they are set. */
export function readKnownHttpMethods(): string | undefined {
  return process.env['OTEL_INSTRUMENTATION_HTTP_KNOWN_METHODS'] || undefined;
}

function readDestination(
  variables: Variables,
  configuredEndpoint: string | undefined,
): Pick<TracingSettings, 'url' | 'protocol'> | undefined {
  const exporter = variables.find('OTEL_TRACES_EXPORTER');
  const exporters = exporter === undefined ? [] : splitList(exporter);
  if (exporters.includes('none')) return undefined;
  const unsupported = exporters.filter((name) => name !== 'otlp').join(',');
  if (unsupported !== '') variables.ignore({ name: 'OTEL_TRACES_EXPORTER', value: unsupported }, 'use otlp or none');
  const url =
    configuredEndpoint === undefined ? readUrl(variables, exporters.includes('otlp')) : tracesUrl(configuredEndpoint);
  if (url === undefined) return undefined;
  const protocolNames = ['OTEL_EXPORTER_OTLP_TRACES_PROTOCOL', 'OTEL_EXPORTER_OTLP_PROTOCOL'];
  const protocol = variables.find(...protocolNames);
  // With the grpc protocol, an endpoint from the environment refers to a gRPC port. An endpoint from
  // `telemetry.otlpEndpoint` always refers to an HTTP port.
  if (protocol?.value.toLowerCase() === 'grpc' && configuredEndpoint === undefined) {
    variables.warn(
      `tracing is off because ${protocol.name}=grpc is not supported; set it to http/protobuf and use the collector's OTLP/HTTP port, usually 4318`,
    );
    return undefined;
  }
  // Collectors that were set up for `telemetry.otlpEndpoint` may accept only JSON.
  const fallback = configuredEndpoint === undefined ? 'http/protobuf' : 'http/json';
  return { url, protocol: variables.choice(PROTOCOLS, ...protocolNames) ?? fallback };
}

function readUrl(variables: Variables, useDefault: boolean): string | undefined {
  const endpoint = variables.find('OTEL_EXPORTER_OTLP_TRACES_ENDPOINT', 'OTEL_EXPORTER_OTLP_ENDPOINT');
  if (endpoint === undefined) return useDefault ? tracesUrl(DEFAULT_ENDPOINT) : undefined;
  const url = URL.parse(endpoint.value);
  if (url?.protocol === 'http:' || url?.protocol === 'https:') {
    return endpoint.name.includes('_TRACES_') ? url.href : tracesUrl(url.href);
  }
  // The value is not shown, because it may contain a password.
  variables.warn(
    `tracing is off because ${endpoint.name} is not an http or https URL; use a URL such as http://jaeger:4318`,
  );
  return undefined;
}

function tracesUrl(base: string): string {
  const url = new URL(base);
  url.pathname = `${url.pathname.replace(/\/+$/, '')}/v1/traces`;
  return url.href;
}

function readRatio(variables: Variables): number {
  const argument = variables.find('OTEL_TRACES_SAMPLER_ARG');
  if (argument === undefined) return 1;
  const ratio = Number(argument.value);
  if (ratio >= 0 && ratio <= 1) return ratio;
  variables.ignore(argument, 'use a number from 0 to 1');
  return 1;
}

function splitList({ value }: Variable): readonly string[] {
  return value.toLowerCase().match(/[^,\s]+/g) ?? [];
}

/** Typed access to the environment. Each method takes variable names in order of precedence. */
class Variables {
  readonly warn: (text: string) => void;
  readonly #env: NodeJS.ProcessEnv;

  constructor(env: NodeJS.ProcessEnv, warn: (text: string) => void) {
    this.#env = env;
    this.warn = warn;
  }

  /** Returns the first variable that is set. An empty one counts as unset. */
  find(...names: readonly string[]): Variable | undefined {
    return names.map((name) => ({ name, value: this.#env[name]?.trim() ?? '' })).find(({ value }) => value !== '');
  }

  choice<Choice extends string>(choices: readonly Choice[], ...names: readonly string[]): Choice | undefined {
    const variable = this.find(...names);
    const chosen = choices.find((choice) => choice === variable?.value.toLowerCase());
    if (variable !== undefined && chosen === undefined) this.ignore(variable, `use one of ${choices.join(', ')}`);
    return chosen;
  }

  integer(min: number, ...names: readonly string[]): number | undefined {
    const variable = this.find(...names);
    if (variable === undefined) return undefined;
    const value = Number(variable.value);
    if (/^\d+$/.test(variable.value) && value >= min && value <= MAX_INTEGER) return value;
    this.ignore(variable, `use an integer from ${min} to ${MAX_INTEGER}`);
    return undefined;
  }

  /** Reads a timeout in milliseconds, where 0 means no limit. */
  timeout(...names: readonly string[]): number | undefined {
    const value = this.integer(0, ...names);
    return value === 0 ? MAX_INTEGER : value;
  }

  ignore({ name, value }: Variable, remedy: string): void {
    this.warn(`ignoring unsupported ${name}=${JSON.stringify(value)}; ${remedy}`);
  }
}
