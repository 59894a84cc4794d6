import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { NOOP_TRACING } from '@xylem/service';
import type { Tracing } from '@xylem/service';
import { RegistryService } from '@xylem/wire/registry';
import { CallTracer } from './call-tracer.ts';

/** Returns a tracer, and the names and failures of its spans. */
function createTracer(): { tracer: CallTracer; seen: string[] } {
  const seen: string[] = [];
  const startSpan: Tracing['startSpan'] = (name) => {
    seen.push(name);
    return { traceparent: '', setAttribute() {}, fail: (...why) => void seen.push(why.join(': ')), end() {} };
  };
  return { tracer: new CallTracer({ isEnabled: true, startSpan, shutdown: async () => undefined }), seen };
}

test("a gRPC call fails only by the server's fault, and a routine call is recorded only then or on request", async () => {
  const routine = RegistryService.describe.path;
  const down = new StatusError(Status.UNAVAILABLE, 'the store is unavailable');
  for (const [path, traceparent, error, expected] of [
    ['/a.B/C', undefined, undefined, ['a.B/C']],
    ['/a.B/C', undefined, new StatusError(Status.PERMISSION_DENIED, 'denied'), ['a.B/C']],
    ['/a.B/C', undefined, new Error('secret'), ['a.B/C', 'INTERNAL: internal error']],
    [routine, undefined, undefined, []],
    [routine, 'context', undefined, [routine.slice(1)]],
    [routine, undefined, down, [routine.slice(1), 'UNAVAILABLE: the store is unavailable']],
  ] as const) {
    const { tracer, seen } = createTracer();
    const response = error === undefined ? Promise.resolve() : Promise.reject(error);
    await Promise.allSettled([tracer.startRpc(path, '', traceparent)(response)]);
    assert.deepEqual(seen, expected);
  }
});

test("an HTTP request is named by its route, and fails only by the server's fault", () => {
  for (const [method, route, status, text, expected] of [
    ['POST', '/v1/login', 401, '{"error":"wrong"}', ['POST /v1/login']],
    ['POST', '/v1/login', 503, '{"error":"the store is down"}', ['POST /v1/login', '503: the store is down']],
    ['POST', '/v1/join', 503, '{"code":"approval-pending"}', ['POST /v1/join']],
    ['GET', undefined, 500, 'not JSON', ['GET', '500: ']],
    ['GET', undefined, 500, JSON.stringify({ error: 'x'.repeat(3_000) }), ['GET', '500: ']],
    ['PURGE', undefined, 404, '', ['HTTP']],
  ] as const) {
    const { tracer, seen } = createTracer();
    tracer.startHttp(method, route, undefined, undefined, 'anonymous')({ status, text });
    assert.deepEqual(seen, expected);
  }
});

test('only a caller with a certificate decides whether its HTTP request is sampled', (t) => {
  const startSpan = t.mock.fn(NOOP_TRACING.startSpan);
  const tracer = new CallTracer({ ...NOOP_TRACING, startSpan });
  for (const caller of ['anonymous', 'authenticated'] as const) tracer.startHttp('GET', '/', '', 'context', caller);
  assert.deepEqual(
    startSpan.mock.calls.map(({ arguments: [, options] }) => options?.isParentUntrusted),
    [true, false],
  );
});
