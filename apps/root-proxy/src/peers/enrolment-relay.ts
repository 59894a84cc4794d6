import { setMaxListeners } from 'node:events';
import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { callbackify } from 'node:util';
import { Connection, SocketEndpoint } from '@xylem/connection';
import {
  MAX_CLIENT_HELLO_BYTES,
  parseHostPort,
  peek,
  raceConnections,
  readBuffered,
  readHostPort,
  SilentEndpoints,
} from '@xylem/net';
import { PreAuthLimiter } from '@xylem/base';
import { systemResolver } from '@xylem/net/resolve';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { clientNetworkKey } from '@xylem/proxy/net/clients';
import type { EnrolmentRelayResult } from '../telemetry/events.ts';

/**
 * Delay before the next registry is tried in parallel. Must be below 1 s, after which a client tries its next address.
 */
const SILENT_MS = 500;
/** Limits on waiting for a registry's first bytes. Clients wait 10 s for the handshake. */
const RESPONSE_LIMITS = { deadlineMs: 10_000, maxBytes: MAX_CLIENT_HELLO_BYTES } as const;
/** Maximum concurrent enrolments. Each takes about a second. */
const MAX_OPEN = 256;

const UNREACHABLE: EnrolmentRelayResult = { kind: 'reset', detail: 'no registry can be reached', lostSide: 'node' };
const ABANDONED: EnrolmentRelayResult = { kind: 'reset', detail: 'the client disconnected', lostSide: 'user' };

/**
 * Relays enrolment connections to a registry, and starts each with a PROXY header. TLS runs end to end between the
 * client and the registry, so the root proxy never sees a join token. The connections are unauthenticated, and the
 * registry limits their duration and size.
 *
 * The ClientHello may be sent to several registries, but only one completes the handshake, so an enrolment request is
 * never duplicated.
 */
export class EnrolmentRelay {
  readonly #recorder: Pick<ProxyRecorder, 'enrolmentRelayed'>;
  readonly #open = new Set<Duplex>();
  readonly #limiter = new PreAuthLimiter(MAX_OPEN);
  readonly #silent = new SilentEndpoints<string>(String);

  constructor(recorder: Pick<ProxyRecorder, 'enrolmentRelayed'>) {
    this.#recorder = recorder;
  }

  /** Takes ownership of a socket whose buffer holds the ClientHello. Resolves when the relay ends, and never rejects. */
  async relay(socket: Duplex, addresses: readonly string[], source: string): Promise<void> {
    const leave = this.#limiter.acquire(clientNetworkKey(source), () => socket.destroy());
    this.#open.add(socket);
    socket.once('close', () => {
      leave();
      this.#open.delete(socket);
    });
    const registry = await this.#reach(socket, addresses, source);
    if (registry === undefined) {
      this.#recorder.enrolmentRelayed(source, '', socket.destroyed ? ABANDONED : UNREACHABLE);
      return void socket.destroy();
    }
    const carried = new Connection(new SocketEndpoint(socket), new SocketEndpoint(registry.socket));
    this.#recorder.enrolmentRelayed(source, registry.address, await carried.closed);
  }

  /** Returns the connection to the first registry that responds to the client's hello, if any does. */
  async #reach(
    client: Duplex,
    addresses: readonly string[],
    source: string,
  ): Promise<{ readonly address: string; readonly socket: Socket } | undefined> {
    if (addresses.length === 0 || client.destroyed) return undefined;
    const greeting = Buffer.concat([Buffer.from(sourceLine(source)), readBuffered(client) ?? Buffer.of()]);
    const done = new AbortController();
    setMaxListeners(addresses.length, done.signal);
    const cancel = (): void => done.abort();
    client.once('close', cancel);
    const open = async (address: string): Promise<{ address: string; socket: Socket; destroy: () => void }> => {
      const socket = await greet(address, greeting, done.signal);
      return { address, socket, destroy: () => void socket.destroy() };
    };
    const registry = await raceConnections(addresses, SILENT_MS, open, undefined, this.#silent).catch(() => undefined);
    client.off('close', cancel);
    cancel();
    return registry;
  }

  abortAll(): void {
    for (const socket of [...this.#open]) socket.destroy();
  }
}

/** Formats a PROXY v1 header with the client address. Returns an empty string if the address is unknown. */
function sourceLine(source: string): string {
  const { host = '', port = 0 } = parseHostPort(source) ?? {};
  const version = isIP(host);
  return version === 0 ? '' : `PROXY TCP${version} ${host} ${host} ${port} ${port}\r\n`;
}

/**
 * Connects to the address and sends the greeting. Resolves when the registry responds, and leaves the response unread.
 * The kernel accepts connections for a frozen process, so an open connection proves nothing.
 */
async function greet(address: string, greeting: Buffer, cancel: AbortSignal): Promise<Socket> {
  cancel.throwIfAborted();
  const lookup = callbackify(async (host: string, _options: unknown) =>
    (await systemResolver(host, cancel)).map((ip) => ({ address: ip, family: isIP(ip) })),
  );
  const socket = connect({
    ...readHostPort(address),
    lookup,
    autoSelectFamily: true,
    noDelay: true,
    allowHalfOpen: true,
  });
  const destroy = (): void => void socket.destroy();
  socket.on('error', destroy).write(greeting);
  cancel.addEventListener('abort', destroy);
  const first = await peek(socket, RESPONSE_LIMITS, () => ({ kind: 'seen', value: undefined }));
  cancel.removeEventListener('abort', destroy);
  if (first.kind === 'seen') return socket;
  destroy();
  throw new Error(`${address} did not respond`);
}
