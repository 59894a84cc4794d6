/** Reads the traces of membership changes and of requests back from Jaeger, through the API that its web UI uses. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { SPAN } from '@xylem/service';
import { findDownload, freeAddress, guardChild } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { startAppSiteAt } from '../web/app-site.ts';
import { checkMembershipTraces } from './membership-trace.ts';
import type { TraceSpan } from './membership-trace.ts';

// Jaeger 2 is published under the version numbers of Jaeger 1. Building it takes several minutes.
const JAEGER = join(await findDownload('go-tool:github.com/jaegertracing/jaeger/cmd/jaeger@v1.75.0'), 'jaeger');

type Tags = readonly { readonly key: string; readonly value: unknown }[];
interface JaegerTrace {
  readonly processes: Readonly<Record<string, { readonly tags: Tags }>>;
  readonly spans: readonly {
    readonly traceID: string;
    readonly spanID: string;
    readonly operationName: string;
    /** In microseconds, like `duration`. */
    readonly startTime: number;
    readonly duration: number;
    readonly processID: string;
    readonly references: readonly { readonly spanID: string }[];
    readonly tags: Tags;
  }[];
}

const readTags = (tags: Tags = []): Record<string, string> =>
  Object.fromEntries(tags.map(({ key, value }) => [key, String(value)]));

function readSpans({ spans, processes }: JaegerTrace): TraceSpan[] {
  return spans.map((span) => ({
    name: span.operationName,
    traceId: span.traceID,
    spanId: span.spanID,
    parentSpanId: span.references[0]?.spanID,
    attributes: readTags(span.tags),
    instance: readTags(processes[span.processID]?.tags)['service.instance.id'] ?? '',
  }));
}

async function startJaeger(t: TestContext): Promise<Record<'otlp' | 'query', string>> {
  const [otlp, query, queryGrpc] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const config = {
    service: {
      extensions: ['jaeger_storage', 'jaeger_query'],
      pipelines: { traces: { receivers: ['otlp'], exporters: ['jaeger_storage_exporter'] } },
      telemetry: { metrics: { level: 'none' } },
    },
    extensions: {
      jaeger_storage: { backends: { memory: { memory: { max_traces: 10_000 } } } },
      jaeger_query: { storage: { traces: 'memory' }, http: { endpoint: query }, grpc: { endpoint: queryGrpc } },
    },
    receivers: { otlp: { protocols: { http: { endpoint: otlp } } } },
    exporters: { jaeger_storage_exporter: { trace_storage: 'memory' } },
  };
  // Without the variable, Jaeger sends traces of its own queries to localhost:4317.
  const env = { ...process.env, OTEL_TRACES_SAMPLER: 'always_off' };
  const jaeger = spawn(JAEGER, ['--config', `yaml:${JSON.stringify(config)}`], { stdio: 'ignore', env });
  guardChild(jaeger);
  t.after(() => jaeger.kill('SIGKILL'));
  await eventually('Jaeger', () => fetch(`http://${query}/api/services`), { retryErrors: true });
  return { otlp, query };
}

test('Jaeger finds a root proxy that joins, is killed or drains as one trace with all three services', async (t) => {
  const { otlp, query } = await startJaeger(t);
  await checkMembershipTraces(t, `http://${otlp}`, async (proxy, change) => {
    const tags = JSON.stringify({ 'xylem.proxy': proxy, 'xylem.change': change });
    const search = new URLSearchParams({ service: 'xylem-registry', operation: SPAN.membershipChange, tags });
    const response = await fetch(`http://${query}/api/traces?${search.toString()}`);
    const { data } = (await response.json()) as { data: readonly JaegerTrace[] | null };
    return (data ?? []).flatMap(readSpans);
  });
});

test("Jaeger shows a slow request's time at the app, apart from the dial", async (t) => {
  const [traceId, caller, slowMs] = ['c'.repeat(32), 'd'.repeat(16), 3_000];
  const { otlp, query } = await startJaeger(t);
  const telemetry = { otlpEndpoint: `http://${otlp}` };
  const findSpans = async (...names: readonly string[]): Promise<JaegerTrace['spans']> => {
    const fetchSpans = async (): Promise<JaegerTrace['spans']> =>
      (await (await fetch(`http://${query}/api/traces/${traceId}`)).json()).data?.[0]?.spans ?? [];
    return eventually(fetchSpans, (spans) => names.every((name) => spans.some((span) => span.operationName === name)));
  };
  const app = createServer((request, response) => {
    const delay = request.url === '/report' ? findSpans(SPAN.dial).then(() => sleep(slowMs)) : Promise.resolve();
    void delay.then(() => response.end(request.headers.traceparent));
  });
  await once(app.listen(0, '127.0.0.1'), 'listening');
  const site = await startAppSiteAt(await freeAddress(), {}, [app.address().port], { telemetry });
  t.after(() => site.deployment.close().then(() => app.close()));
  const token = await site.addUser('sam');
  await site.xylem('apps add wiki.localhost app.berlin:80 --open-to sam');
  const { addresses } = await site.deployment.startProxy('p2', undefined, {}, { telemetry });
  await eventually(() => site.xylem('status'), /every site is connected to every live root proxy/);

  const headers = { host: 'wiki.localhost', 'xylem-authorization': `Bearer ${token}` };
  const request = get(`http://${addresses.public}/report`, {
    headers: { ...headers, traceparent: `00-${traceId}-${caller}-01` },
  });
  const received = await text((await once(request, 'response'))[0]);
  const spans = await findSpans('GET', SPAN.appWait, SPAN.nodeConnect);
  const findChild = (parent: string, name: string) =>
    spans.find(({ references, operationName }) => references[0]?.spanID === parent && operationName === name);
  const client = findChild(findChild(caller, 'GET').spanID, 'GET');
  const [dial, wait] = [SPAN.dial, SPAN.appWait].map((name) => findChild(client.spanID, name));
  t.diagnostic(spans.map(({ operationName, duration }) => `${operationName} ${duration / 1_000} ms`).join(', '));
  assert.equal(received, `00-${traceId}-${client.spanID}-01`);
  assert.ok(wait.duration >= slowMs * 1_000, "the wait holds the app's time");
  assert.ok(dial.duration <= client.duration - slowMs * 1_000, 'the dial holds none of it');
});
