import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { json } from 'node:stream/consumers';
import { z } from 'zod';

const exportRequest = z.object({
  resourceSpans: z.array(
    z.object({
      resource: z.object({
        attributes: z.array(z.object({ key: z.string(), value: z.object({ stringValue: z.string().optional() }) })),
      }),
      scopeSpans: z.array(
        z.object({
          spans: z.array(
            z.object({
              name: z.string(),
              traceId: z.string(),
              spanId: z.string(),
              parentSpanId: z.string().optional(),
              status: z.object({ code: z.number().optional() }),
              attributes: z.array(z.object({ key: z.string(), value: z.record(z.string(), z.unknown()) })),
            }),
          ),
        }),
      ),
    }),
  ),
});

/** The value of STATUS_CODE_ERROR in opentelemetry.proto.trace.v1. */
const FAILED = 2;

export interface CollectedSpan {
  readonly name: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string | undefined;
  /** Attribute values, converted to strings. */
  readonly attributes: Readonly<Record<string, string>>;
  /** Whether the span's status is an error. */
  readonly hasFailed: boolean;
  /** The service that exported the span, such as `p1` or `berlin/a1`. */
  readonly instance: string;
}

type ExportedSpan = z.output<typeof exportRequest>['resourceSpans'][number]['scopeSpans'][number]['spans'][number];

function toCollectedSpan({ attributes, status, ...span }: ExportedSpan, instance: string): CollectedSpan {
  const pairs = attributes.map(({ key, value }) => [key, String(Object.values(value)[0])]);
  return { ...span, attributes: Object.fromEntries(pairs), hasFailed: status.code === FAILED, instance };
}

/** A minimal OpenTelemetry collector that accepts OTLP/HTTP JSON at POST /v1/traces. */
export class TraceCollector {
  readonly spans: CollectedSpan[] = [];
  endpoint = '';
  readonly #waiters = new Set<() => void>();
  readonly #server: Server = createServer((request, response) => {
    void json(request).then((body) => {
      if (request.method === 'POST' && request.url === '/v1/traces') this.#store(exportRequest.parse(body));
      response.writeHead(200, { 'content-type': 'application/json' }).end('{}');
    });
  });

  async listen(): Promise<void> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    const address = this.#server.address();
    if (address !== null && typeof address === 'object') this.endpoint = `http://127.0.0.1:${address.port}`;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** Resolves with the first defined result of `find`, retrying after each export. Rejects after the deadline. */
  until<T>(what: string, find: (spans: readonly CollectedSpan[]) => T | undefined, deadlineMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      const check = (): void => {
        const found = find(this.spans);
        if (found === undefined) return;
        clearTimeout(timer);
        this.#waiters.delete(check);
        resolve(found);
      };
      const timer = setTimeout(() => {
        this.#waiters.delete(check);
        const seen = this.spans.map(({ instance, name }) => `${instance} ${name}`).join(', ');
        reject(new Error(`timed out after ${deadlineMs} ms waiting for: ${what}; received spans: ${seen}`));
      }, deadlineMs);
      this.#waiters.add(check);
      check();
    });
  }

  #store({ resourceSpans }: z.output<typeof exportRequest>): void {
    for (const { resource, scopeSpans } of resourceSpans) {
      const instance = resource.attributes.find(({ key }) => key === 'service.instance.id')?.value.stringValue ?? '';
      for (const { spans } of scopeSpans) this.spans.push(...spans.map((span) => toCollectedSpan(span, instance)));
    }
    for (const check of [...this.#waiters]) check();
  }
}
