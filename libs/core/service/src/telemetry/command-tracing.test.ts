// @test-alone: it sets up tracing for its process.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { registerHooks } from 'node:module';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { startCommandTracing } from './command-tracing.ts';
import { SPAN } from './names.ts';

/** Exports one span to a collector that responds with `status`, and returns the request and the warnings. */
async function exportSpan(t: TestContext, variables: NodeJS.ProcessEnv, status = 200) {
  const { promise, resolve } = Promise.withResolvers<{ request: IncomingMessage; body: Buffer }>();
  const server = createServer((request, response) => {
    void buffer(request).then((body) => response.writeHead(status).end(() => resolve({ request, body })));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const { port }: AddressInfo = Object(server.address());
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}`,
    OTEL_EXPORTER_OTLP_TIMEOUT: '20000',
    ...variables,
  };
  Object.assign(process.env, env);
  const warnings: string[] = [];
  const tracing = await startCommandTracing((text) => warnings.push(text));
  for (const name of Object.keys(env)) Reflect.deleteProperty(process.env, name);
  assert.ok(tracing);
  tracing.startSpan(SPAN.clientDial).end();
  await tracing.shutdown(30_000);
  return { ...(await promise), warnings };
}

// This test must run first, before another one loads the SDK.
test('loads no module while tracing is off', async () => {
  const loaded: string[] = [];
  const hooks = registerHooks({ resolve: (name, context, next) => (loaded.push(name), next(name, context)) });
  assert.equal(await startCommandTracing((text) => assert.fail(text)), undefined);
  hooks.deregister();
  assert.deepEqual(loaded, []);
});

test('sends protobuf by default, with the headers and compression from the environment', async (t) => {
  const { request, body, warnings } = await exportSpan(t, {
    OTEL_EXPORTER_OTLP_HEADERS: 'authorization=Bearer%20abc,team=all',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'team=traces',
    OTEL_EXPORTER_OTLP_COMPRESSION: 'gzip',
  });
  const headers = { 'content-type': 'application/x-protobuf', authorization: 'Bearer abc', team: 'traces' };
  assert.partialDeepStrictEqual(request.headers, headers);
  assert.deepEqual([request.url, warnings], ['/v1/traces', []]);
  assert.match(gunzipSync(body).toString('latin1'), /xylem-cli[^]*xylem\.client\.dial/);
});

test('OTEL_SERVICE_NAME overrides the resource attributes, and TRACEPARENT is the parent', async (t) => {
  const { body } = await exportSpan(t, {
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
    OTEL_SERVICE_NAME: 'deploy-job',
    OTEL_RESOURCE_ATTRIBUTES: 'service.name=other,service.version=9',
    TRACEPARENT: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`,
  });
  const [{ resource, scopeSpans }] = JSON.parse(body.toString()).resourceSpans;
  assert.deepEqual(resource.attributes, [
    { key: 'service.name', value: { stringValue: 'deploy-job' } },
    { key: 'service.version', value: { stringValue: '9' } },
  ]);
  assert.partialDeepStrictEqual(scopeSpans[0].spans, [{ traceId: 'a'.repeat(32), parentSpanId: 'b'.repeat(16) }]);
});

test('reports an unreadable certificate file and a rejected export', async (t) => {
  const { warnings } = await exportSpan(t, { OTEL_EXPORTER_OTLP_CERTIFICATE: '/no/such/file' }, 401);
  assert.match(warnings.join('\n'), /root certificate file\ncannot export spans to http:\S+ Unauthorized; check OTEL_/);
});
