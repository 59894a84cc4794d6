import { status as Status } from '@grpc/grpc-js';
import { health } from '@xylem/wire';
import type { MethodBinding } from './types.ts';
import { StatusError } from './errors.ts';
import { handleStream, handleUnary } from './handlers.ts';
import type { MessageStream } from './message-stream.ts';

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = health.HealthCheckResponse_ServingStatus;
/** How often each Watch stream evaluates readiness. */
const POLL_MS = 250;
const REQUEST_TIMEOUT_MS = 10_000;

type WatchStream = MessageStream<health.HealthCheckResponse, health.HealthCheckRequest>;

/** The grpc.health.v1.Health service. Every service of a server has the status of the server. */
export class Health {
  isReady = (): boolean => true;
  readonly #services: ReadonlySet<string>;
  /** One function per open Watch stream; it sends the status if that has changed. */
  readonly #watchers = new Set<() => void>();
  #isStopped = false;

  /** @param services Full service names. The empty name, which means the whole server, is always known. */
  constructor(services: Iterable<string>) {
    this.#services = new Set(['', ...services]);
  }

  bindings(): readonly MethodBinding[] {
    return [
      handleUnary(health.HealthService.check, async ({ service }) => {
        const status = this.#statusOf(service);
        if (status !== SERVICE_UNKNOWN) return { status };
        throw new StatusError(Status.NOT_FOUND, 'unknown service; use the empty name to check the whole server');
      }),
      handleStream(health.HealthService.watch, (stream) => this.#watch(stream)),
    ];
  }

  /** Reports NOT_SERVING and ends every Watch stream, which would otherwise delay the shutdown. */
  stop(): void {
    this.#isStopped = true;
    for (const update of this.#watchers) update();
  }

  #statusOf(service: string): health.HealthCheckResponse_ServingStatus {
    if (!this.#services.has(service)) return SERVICE_UNKNOWN;
    return !this.#isStopped && this.isReady() ? SERVING : NOT_SERVING;
  }

  async #watch(stream: WatchStream): Promise<void> {
    const service = await requestedService(stream);
    let sent: health.HealthCheckResponse_ServingStatus | undefined;
    const update = (): void => {
      const status = this.#statusOf(service);
      if (status !== sent) stream.send({ status });
      sent = status;
      if (this.#isStopped) stream.end();
    };
    const timer = setInterval(update, POLL_MS).unref();
    this.#watchers.add(update);
    update();
    await stream.closed;
    clearInterval(timer);
    this.#watchers.delete(update);
  }
}

async function requestedService(stream: WatchStream): Promise<string> {
  const late = (): void => stream.cancel('timed out waiting for the request message', Status.DEADLINE_EXCEEDED);
  const timer = setTimeout(late, REQUEST_TIMEOUT_MS).unref();
  const first = await stream[Symbol.asyncIterator]().next();
  clearTimeout(timer);
  if (first.done === true) throw new StatusError(Status.INVALID_ARGUMENT, 'the request message is missing');
  return first.value.service;
}
