/** Sends requests to a registry with nothing but its ports and a caller's credentials. */
import type { TestContext } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import { GrpcChannel, StatusError } from '@xylem/grpc';
import type { TlsMaterial } from '@xylem/pki';
import { RegistryService } from '@xylem/wire/registry';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { MAX_MESSAGE_BYTES } from '../../config/request-sizes.ts';
import { retryWhileBusy } from '../busy-retry.ts';
import { DOMAIN } from '../enrolment.ts';
import { post, sendRaw } from '../raw-enrolment.ts';

/** The status and the body of a JSON response. */
export interface JsonAnswer {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
}

export class RegistryWire {
  readonly #t: TestContext;
  readonly #ports: { readonly port: number; readonly enrolPort: number };
  #requests = 0;

  constructor(t: TestContext, ports: { readonly port: number; readonly enrolPort: number }) {
    this.#t = t;
    this.#ports = ports;
  }

  /** Opens a channel to the gRPC port, or to the enrolment port, to which root proxies relay connections. */
  channel(material: TlsMaterial, route: 'direct' | 'relayed'): GrpcChannel {
    const { port, enrolPort } = this.#ports;
    const channel = new GrpcChannel({
      address: `127.0.0.1:${route === 'direct' ? port : enrolPort}`,
      serverName: `${route === 'direct' ? 'registry' : 'enrol'}.${DOMAIN}`,
      // `memoryTlsSource` would reject the anonymous caller, which has no certificate.
      tls: { current: () => material, onChange: () => () => undefined },
      timeoutMs: WAIT_MS,
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
    this.#t.after(() => channel.close());
    return channel;
  }

  /** Sends a request to the enrolment port: a GET request if there is no body. */
  async json(path: string, body: object | undefined): Promise<JsonAnswer> {
    const get = `GET ${path} HTTP/1.1\r\nhost: enrol.${DOMAIN}\r\n\r\n`;
    const bytes = body === undefined ? get : post(path, JSON.stringify(body));
    return parseAnswer(await retryWhileBusy(() => sendRaw(this.#ports, bytes, { from: this.#nextAddress() })));
  }

  /** Forwards a request as a root proxy does for its web UI. Rejects with a StatusError if the path is not forwarded. */
  async forward(proxy: GrpcChannel, path: string, body: object | undefined): Promise<JsonAnswer> {
    const request = { path, body: body === undefined ? '' : JSON.stringify(body), address: this.#nextAddress() };
    return parseAnswer(await retryWhileBusy(() => proxy.unary(RegistryService.logIn, request, WAIT_MS)));
  }

  /** Each request comes from a loopback network of its own, so that no rate limit decides its outcome. */
  #nextAddress(): string {
    this.#requests += 1;
    return `127.${1 + Math.floor(this.#requests / 250)}.${this.#requests % 250}.1`;
  }
}

function parseAnswer({ status, body }: { readonly status: number; readonly body: string }): JsonAnswer {
  return { status, body: JSON.parse(body) as JsonAnswer['body'] };
}

/** Calls a method of any kind and resolves with its first response. Rejects with a StatusError or a ConnectError. */
export async function callOnce<Request, Response>(
  channel: GrpcChannel,
  method: MethodDefinition<Request, Response>,
  request: Request,
): Promise<Response> {
  await channel.connect();
  if (!method.responseStream) return channel.unary(method, request, WAIT_MS);
  const stream = channel.stream(method);
  stream.send(request);
  if (!method.requestStream) stream.end();
  for await (const response of stream) {
    stream.cancel('the first response is enough');
    return response;
  }
  const end = await stream.closed;
  if (end.kind === 'failed') throw new StatusError(end.code, end.detail);
  throw new Error(`${method.path} ended without a response`);
}
