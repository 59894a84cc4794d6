import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import { Connection, SocketSide } from '@xylem/connection';
import { parseHostPort } from '@xylem/net';
import { Gate } from '@xylem/base';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { clientNetworkKey } from '../net/listen.ts';
import type { EnrolmentRelayResult } from '../telemetry/events.ts';

/** For each address; whoever enrols waits 5 s for the handshake, so that a second one has its chance. */
const CONNECT_TIMEOUT_MS = 2_000;
/** A join lasts a second. */
const MAX_OPEN = 256;

const UNREACHABLE: EnrolmentRelayResult = { kind: 'reset', detail: 'no registry can be reached', lostSide: 'node' };

/**
 * Hands connections that ask for enrolment on to a registry, bytes as they are behind a line that names the client: TLS is between whoever enrols and the registry, so that no
 * root proxy learns a token. Anybody may open one; the registry bounds their time and size.
 */
export class EnrolmentRelay {
  readonly #recorder: Pick<ProxyRecorder, 'enrolmentRelayed'>;
  readonly #open = new Set<Socket>();
  readonly #gate = new Gate(MAX_OPEN);

  constructor(recorder: Pick<ProxyRecorder, 'enrolmentRelayed'>) {
    this.#recorder = recorder;
  }

  /** Takes over a socket whose bytes so far were put back; resolves when it is done with. Never rejects. */
  async relay(socket: Socket, addresses: readonly string[], source: string): Promise<void> {
    const leave = this.#gate.enter(clientNetworkKey(source), () => socket.destroy());
    this.#open.add(socket);
    socket.once('close', () => {
      leave();
      this.#open.delete(socket);
    });
    for (const address of addresses) {
      const registry = await reach(address);
      if (registry === undefined) continue;
      registry.write(sourceLine(source));
      const carried = new Connection(new SocketSide(socket), new SocketSide(registry));
      return this.#recorder.enrolmentRelayed(source, address, await carried.closed);
    }
    socket.destroy();
    this.#recorder.enrolmentRelayed(source, '', UNREACHABLE);
  }

  abortAll(): void {
    for (const socket of [...this.#open]) socket.destroy();
  }
}

/** Tells the registry where the client is: a line of the PROXY protocol, version 1. Empty where that is not known. */
function sourceLine(source: string): string {
  const { host = '', port = 0 } = parseHostPort(source) ?? {};
  const version = isIP(host);
  return version === 0 ? '' : `PROXY TCP${version} ${host} ${host} ${port} ${port}\r\n`;
}

/** Connected, or undefined. Never rejects. */
function reach(address: string): Promise<Socket | undefined> {
  const target = parseHostPort(address);
  if (target === undefined) return Promise.resolve(undefined);
  return new Promise((resolve) => {
    const socket = connect({ ...target, noDelay: true, allowHalfOpen: true, timeout: CONNECT_TIMEOUT_MS });
    const fail = (): void => {
      socket.destroy();
      resolve(undefined);
    };
    socket.once('error', fail).once('timeout', fail);
    socket.once('connect', () => {
      socket.off('error', fail).off('timeout', fail).setTimeout(0);
      resolve(socket);
    });
  });
}
