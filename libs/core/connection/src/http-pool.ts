import { Agent } from 'node:http';
import type { ClientRequest, ClientRequestArgs } from 'node:http';
import type { Duplex } from 'node:stream';

/** The destination of an HTTP request, and how to connect to it on behalf of a user. */
export interface HttpRoute {
  /** Pool key. Only requests with the same key share a connection. */
  readonly name: string;
  readonly dial: () => Promise<Duplex>;
}

type Options = ClientRequestArgs & { readonly route: HttpRoute };

/** Maximum connections per pool key. A browser opens six, plus its WebSockets. */
const MAX_CONNECTIONS = 128;
/** Idle timeout, set below the 5 s after which Node and other servers close idle connections. */
const IDLE_MS = 4_000;

export class HttpConnectionPool extends Agent {
  readonly #idle = new WeakMap<Duplex, NodeJS.Timeout>();

  constructor() {
    super({ keepAlive: true, maxSockets: MAX_CONNECTIONS });
  }

  override getName(options?: Options): string {
    return options?.route.name ?? '';
  }

  override createConnection(options: Options, callback: (error: Error | null, stream: Duplex) => void): undefined {
    void this.#connect(options, callback);
  }

  async #connect({ route }: Options, callback: (error: Error | null, stream: Duplex) => void): Promise<void> {
    try {
      callback(null, await route.dial());
    } catch (error) {
      // Node ignores the stream argument when there is an error.
      callback(error instanceof Error ? error : new Error(String(error)), undefined as never);
    }
  }

  override keepSocketAlive(stream: Duplex): boolean {
    // A server that has half-closed cannot send another response.
    if (stream.readableEnded) return false;
    stream.once('end', close).resume();
    this.#idle.set(
      stream,
      setTimeout(() => stream.destroy(), IDLE_MS),
    );
    return true;
  }

  override reuseSocket(stream: Duplex, request: ClientRequest): void {
    clearTimeout(this.#idle.get(stream));
    stream.off('end', close);
    // Node expects a net.Socket and calls its ref().
    super.reuseSocket(Object.assign(stream, { ref: () => stream }), request);
  }
}

function close(this: Duplex): void {
  this.destroy();
}
