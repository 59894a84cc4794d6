// @test-alone: it sets up tracing for its process.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { ATTRIBUTE, SPAN } from './names.ts';
import { startTelemetry } from './telemetry.ts';
import type { Telemetry } from './telemetry.ts';

interface ReceivedSpan {
  readonly name: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly status: { readonly code: number; readonly message?: string };
  readonly attributes: readonly { readonly key: string; readonly value: Record<string, unknown> }[];
}
interface Batch {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: ReceivedSpan['attributes'] };
    readonly scopeSpans: readonly { readonly spans: readonly ReceivedSpan[] }[];
  }[];
}

describe('tracing', () => {
  const received: ReceivedSpan[] = [];
  const resources: ReceivedSpan['attributes'][] = [];
  const receiver = createServer((request, response) => {
    void text(request).then((body) => {
      const batch: Batch = JSON.parse(body);
      if (request.url === '/v1/traces')
        for (const { resource, scopeSpans } of batch.resourceSpans) {
          resources.push(resource.attributes);
          received.push(...scopeSpans.flatMap(({ spans }) => spans));
        }
      response.writeHead(200, { 'content-type': 'application/json' }).end('{}');
    });
  });
  const lines: string[] = [];
  let endpoint = '';
  const start = (service: string, otlpEndpoint: string | undefined): Promise<Telemetry> =>
    startTelemetry({
      service,
      instance: 'i1',
      version: '1',
      logLevel: 'info',
      otlpEndpoint,
      logDestination: { write: (line) => void lines.push(line) },
    });
  before(async () => {
    receiver.listen(0, '127.0.0.1');
    await once(receiver, 'listening');
    const { port }: AddressInfo = Object(receiver.address());
    endpoint = `http://127.0.0.1:${port}/`;
  });
  after(() => receiver.close());

  it('gives a new trace the chosen ID, and even the shortest span a duration', async () => {
    const { tracing, shutdown } = await start('registry', endpoint);
    const traceId = 'c'.repeat(32);
    tracing.startSpan(SPAN.membershipChange, { traceId }).end();
    for (let count = 0; count < 20; count += 1) tracing.startSpan(SPAN.gossipSend).end();
    await shutdown(WAIT_MS);
    const spans = received.splice(0);
    resources.length = 0;
    assert.deepEqual(
      spans.flatMap((span) => (span.traceId === traceId ? span.name : [])),
      [SPAN.membershipChange],
    );
    assert.ok(spans.every((span) => BigInt(span.endTimeUnixNano) > BigInt(span.startTimeUnixNano)));
  });

  it('joins the spans of two services into one tree across a traceparent', async () => {
    const proxy = await start('root-proxy', endpoint);
    const agent = await start('leaf-agent', endpoint);
    const dial = proxy.tracing.startSpan(SPAN.dial, {
      kind: 'server',
      attributes: { [ATTRIBUTE.leaf]: 'berlin' },
    });
    const connect = agent.tracing.startSpan(SPAN.nodeConnect, { traceparent: dial.traceparent });
    connect.fail('refused', 'nothing listens there');
    for (const span of [connect, dial, dial]) span.end();
    await Promise.all([proxy.shutdown(), agent.shutdown()]);
    assert.equal(received.length, 2);
    const [below, above] = [SPAN.nodeConnect, SPAN.dial].map((name) => received.find((span) => span.name === name));
    assert.deepEqual([below?.traceId, below?.parentSpanId], [above?.traceId, above?.spanId]);
    assert.equal(above?.parentSpanId ?? '', '');
    assert.deepEqual(below?.attributes, [{ key: 'error.type', value: { stringValue: 'refused' } }]);
    assert.deepEqual(below?.status, { code: 2, message: 'nothing listens there' });
    assert.deepEqual(above?.attributes, [{ key: 'xylem.leaf', value: { stringValue: 'berlin' } }]);
  });

  it('honours the OpenTelemetry variables for sampling and resource attributes', async () => {
    const variables = {
      OTEL_TRACES_SAMPLER: 'always_off',
      OTEL_RESOURCE_ATTRIBUTES: 'deployment.environment.name=lab',
    };
    Object.assign(process.env, variables);
    const none = await start('root-proxy', endpoint);
    delete process.env['OTEL_TRACES_SAMPLER'];
    const all = await start('root-proxy', endpoint);
    delete process.env['OTEL_RESOURCE_ATTRIBUTES'];
    const flags = [none, all].map(({ tracing }) => {
      const span = tracing.startSpan(SPAN.attach);
      span.end();
      return span.traceparent.slice(-2);
    });
    assert.deepEqual(flags, ['00', '01']);
    await Promise.all([none.shutdown(), all.shutdown()]);
    const attributes = resources.at(-1)?.map(({ key, value }) => `${key}=${String(value['stringValue'])}`) ?? [];
    for (const wanted of ['deployment.environment.name=lab', 'service.name=xylem-root-proxy'])
      assert.ok(attributes.includes(wanted), `${wanted} is not in ${attributes.join()}`);
  });

  it("samples as configured, whatever an untrusted caller's flag and trace ID", async (t) => {
    t.after(() => ['OTEL_TRACES_SAMPLER', 'OTEL_TRACES_SAMPLER_ARG'].forEach((name) => delete process.env[name]));
    for (const [sampler, sent, isParentUntrusted, expected] of [
      ['parentbased_always_off', '01', true, ['00']],
      ['parentbased_always_off', '01', false, ['01']],
      ['parentbased_always_on', '00', true, ['01']],
      ['parentbased_always_on', '00', false, ['00']],
      ['parentbased_traceidratio', '01', true, ['00', '01']],
    ] as const) {
      Object.assign(process.env, { OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: '0.5' });
      const { tracing, shutdown } = await start('root-proxy', endpoint);
      const options = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-${sent}`, isParentUntrusted };
      const flags = Array.from({ length: 64 }, () => tracing.startSpan('GET', options).traceparent.slice(-2));
      assert.deepEqual([...new Set(flags)].sort(), expected, sampler);
      await shutdown();
    }
  });

  it('starts a new trace for a malformed trace context', async () => {
    const { tracing, shutdown } = await start('root-proxy', endpoint);
    assert.match(
      tracing.startSpan(SPAN.attach, { traceparent: 'nonsense\r\n' }).traceparent,
      /^00-[0-9a-f]{32}-[0-9a-f]{16}-01$/,
    );
    await shutdown();
  });

  it('propagates the trace context without an endpoint', async () => {
    const { tracing, shutdown } = await start('leaf-agent', undefined);
    const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
    assert.equal(tracing.startSpan(SPAN.nodeConnect), tracing.startSpan(SPAN.nodeConnect));
    assert.equal(tracing.startSpan(SPAN.nodeConnect, { traceparent }).traceparent, traceparent);
    await shutdown();
  });

  it('shuts down within the deadline and warns once when the collector is unreachable', async () => {
    const { tracing, shutdown } = await start('leaf-agent', 'http://127.0.0.1:9');
    lines.length = 0;
    tracing.startSpan(SPAN.nodeConnect).end();
    await shutdown(500);
    assert.ok(lines.length <= 1);
    assert.ok(lines.every((line) => line.includes('telemetry.spans_dropped')));
  });
});
