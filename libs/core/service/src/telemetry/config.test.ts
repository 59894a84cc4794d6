import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readTracingSettings } from './config.ts';

const ENDPOINT = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://collector:4318' };

function read(env: NodeJS.ProcessEnv, configured?: string) {
  const warnings: string[] = [];
  const settings = readTracingSettings(configured, (text) => warnings.push(text), env);
  return { settings, warnings, target: settings && `${settings.protocol} ${settings.url}` };
}

test('selects the URL and protocol from the configuration key, then the trace variables, then the general ones', () => {
  const cases: readonly [NodeJS.ProcessEnv, string | undefined, string][] = [
    [ENDPOINT, undefined, 'http/protobuf http://collector:4318/v1/traces'],
    [{ OTEL_EXPORTER_OTLP_ENDPOINT: 'https://c/otlp/' }, undefined, 'http/protobuf https://c/otlp/v1/traces'],
    [{ ...ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://t:1' }, undefined, 'http/protobuf http://t:1/'],
    [
      { ...ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: '' },
      undefined,
      'http/protobuf http://collector:4318/v1/traces',
    ],
    [{ OTEL_TRACES_EXPORTER: 'otlp' }, undefined, 'http/protobuf http://localhost:4318/v1/traces'],
    [ENDPOINT, 'http://key:1', 'http/json http://key:1/v1/traces'],
    [{ OTEL_EXPORTER_OTLP_PROTOCOL: 'http/protobuf' }, 'http://key:1', 'http/protobuf http://key:1/v1/traces'],
    [
      { ...ENDPOINT, OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc', OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'HTTP/JSON' },
      undefined,
      'http/json http://collector:4318/v1/traces',
    ],
  ];
  for (const [env, configured, expected] of cases) {
    const { target, warnings } = read(env, configured);
    assert.deepEqual([target, warnings], [expected, []]);
  }
});

test('tracing is off, without a warning, if there is no endpoint or a variable disables it', () => {
  const off = { settings: undefined, target: undefined, warnings: [] };
  assert.deepEqual(read({ OTEL_SERVICE_NAME: 'x', OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' }), off);
  assert.deepEqual(read({ ...ENDPOINT, OTEL_SDK_DISABLED: 'TRUE' }, 'http://key:1'), off);
  assert.deepEqual(read({ ...ENDPOINT, OTEL_TRACES_EXPORTER: 'none' }, 'http://key:1'), off);
});

test('gRPC is reported as unsupported, and stops only the export to an endpoint from the environment', () => {
  const env = { ...ENDPOINT, OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' };
  assert.equal(read(env).settings, undefined);
  assert.match(
    read(env).warnings.join(),
    /OTEL_EXPORTER_OTLP_PROTOCOL=grpc is not supported; set it to http\/protobuf/,
  );
  assert.equal(read(env, 'http://key:1').target, 'http/json http://key:1/v1/traces');
  assert.equal(read(env, 'http://key:1').warnings.length, 1);
});

test('an endpoint without a scheme is reported without showing its value', () => {
  const { settings, warnings } = read({ OTEL_EXPORTER_OTLP_ENDPOINT: 'me:hunter2@collector:4318' });
  assert.equal(settings, undefined);
  assert.match(warnings.join(), /OTEL_EXPORTER_OTLP_ENDPOINT is not an http or https URL/);
  assert.doesNotMatch(warnings.join(), /hunter2/);
});

test('an invalid value causes one warning and has no effect', () => {
  const base = { ...ENDPOINT, OTEL_TRACES_SAMPLER: 'traceidratio' };
  const invalid = {
    OTEL_SDK_DISABLED: '1',
    OTEL_TRACES_EXPORTER: 'zipkin',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'thrift',
    OTEL_PROPAGATORS: 'b3',
    OTEL_TRACES_SAMPLER_ARG: '25%',
    OTEL_EXPORTER_OTLP_TIMEOUT: '10s',
    OTEL_BSP_MAX_QUEUE_SIZE: '-1',
  };
  for (const [name, value] of Object.entries(invalid)) {
    const { settings, warnings } = read({ ...base, [name]: value });
    assert.deepEqual(settings, read(base).settings);
    assert.deepEqual(
      warnings.map((text) => text.split(';')[0]),
      [`ignoring unsupported ${name}="${value}"`],
    );
  }
  assert.equal(read({ ...ENDPOINT, OTEL_TRACES_SAMPLER: 'xray' }).settings?.sampler, 'parentbased_always_on');
});

test('reads the sampler, timeouts and limits', () => {
  const { settings } = read({
    ...ENDPOINT,
    OTEL_TRACES_SAMPLER: 'parentbased_traceidratio',
    OTEL_TRACES_SAMPLER_ARG: '0.25',
    OTEL_EXPORTER_OTLP_TIMEOUT: '100',
    OTEL_EXPORTER_OTLP_TRACES_TIMEOUT: '200',
    OTEL_BSP_SCHEDULE_DELAY: '0',
    OTEL_ATTRIBUTE_COUNT_LIMIT: '7',
  });
  assert.partialDeepStrictEqual(settings, { ratio: 0.25, requestTimeoutMs: 200, exportDelayMs: 0, maxAttributes: 7 });
});
