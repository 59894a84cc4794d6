import { CallCredentials, ChannelCredentials, Client, connectivityState } from '@grpc/grpc-js';
import type { ChannelOptions as GrpcOptions, experimental } from '@grpc/grpc-js';
import type { ClientHttp2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { replaceDial, sessionOf } from './grpc-internals.ts';

/** grpc-js asks for an address. It dials none, because it gets the socket. */
const NO_ADDRESS = 'ipv4:0.0.0.0:1';

/** A grpc-js client that speaks over this one connection, and makes no other after its loss. */
export function clientOver(socket: TLSSocket, options: GrpcOptions): Client {
  const credentials = new OpenSocket(() => replaceDial(client, socket));
  const client: Client = new Client(NO_ADDRESS, credentials, options);
  return client;
}

/** Begins HTTP/2. Resolves when the server's settings have come; with undefined when the connection or the client was closed before. */
export async function startSession(client: Client): Promise<ClientHttp2Session | undefined> {
  const channel = client.getChannel();
  let state = channel.getConnectivityState(true);
  while (state === connectivityState.IDLE || state === connectivityState.CONNECTING) {
    const before = state;
    await new Promise((changed) => channel.watchConnectivityState(before, Infinity, changed));
    state = channel.getConnectivityState(false);
    if (state === connectivityState.IDLE) break;
  }
  const session = state === connectivityState.READY ? sessionOf(client) : undefined;
  return session?.destroyed === false ? session : undefined;
}

/** Credentials are asked before each dial, and then secure its socket. These allow one dial, whose socket is secure already. */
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
        if (this.#beforeDial === undefined) throw new Error('the connection was lost and is not made again');
        this.#beforeDial();
        this.#beforeDial = undefined;
      },
      connect: async (socket) => ({ socket, secure: true }),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}
