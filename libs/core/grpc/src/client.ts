import { CallCredentials, ChannelCredentials, Client, connectivityState } from '@grpc/grpc-js';
import type { ChannelOptions as GrpcOptions, experimental } from '@grpc/grpc-js';
import type { ClientHttp2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { replaceDial, getClientSession } from './grpc-internals.ts';

/** A placeholder: grpc-js requires an address, but never dials it because the socket is injected. */
const NO_ADDRESS = 'ipv4:0.0.0.0:1';

/** Creates a grpc-js client that uses an existing socket and never reconnects. */
export function createClientOnSocket(socket: TLSSocket, options: GrpcOptions): Client {
  const credentials = new OpenSocket(() => replaceDial(client, socket));
  const client: Client = new Client(NO_ADDRESS, credentials, options);
  return client;
}

/** Starts HTTP/2 and resolves once the server's settings arrive, or with undefined if the connection closes first. */
export async function startSession(client: Client): Promise<ClientHttp2Session | undefined> {
  const channel = client.getChannel();
  let state = channel.getConnectivityState(true);
  while (state === connectivityState.IDLE || state === connectivityState.CONNECTING) {
    const before = state;
    await new Promise((changed) => channel.watchConnectivityState(before, Infinity, changed));
    state = channel.getConnectivityState(false);
    if (state === connectivityState.IDLE) break;
  }
  const session = state === connectivityState.READY ? getClientSession(client) : undefined;
  return session?.destroyed === false ? session : undefined;
}

/** Channel credentials that permit exactly one dial, on a socket that has already completed its TLS handshake. */
class OpenSocket extends ChannelCredentials {
  #beforeDial: (() => void) | undefined;

  constructor(beforeDial: () => void) {
    super();
    this.#beforeDial = beforeDial;
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(): experimental.SecureConnector {
    return {
      waitForReady: async () => {
        if (this.#beforeDial === undefined)
          throw new Error('the connection was lost, and this channel does not reconnect');
        this.#beforeDial();
        this.#beforeDial = undefined;
      },
      connect: async (socket) => ({ socket, secure: true }),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}
