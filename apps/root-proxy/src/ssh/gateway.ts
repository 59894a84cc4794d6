import { sshString } from '@xylem/trust/pki';
import { messageOf, Gate } from '@xylem/base';
import { RegistryService } from '@xylem/wire/registry';
import type { KexAlgorithm } from 'ssh2';
import { CLIENT_TIMEOUT_MS } from '../net/client-timeout.ts';
import { extractHost, isLoopback } from '../net/listen.ts';
import type { IncomingConnection } from '../net/tcp-listener.ts';
import { SshClientConnection } from './client-connection.ts';
import type { SshClientConnectionDeps } from './client-connection.ts';
import { limitSshPeer, NO_COMPRESSION } from './limits.ts';

export interface SshGatewayDeps extends Pick<
  SshClientConnectionDeps,
  'link' | 'sessions' | 'signIn' | 'nodes' | 'audit'
> {
  readonly proxy: string;
  /** `limits.clientTimeoutMs` */
  readonly clientTimeoutMs?: number | undefined;
  readonly refused: (source: string, cause: 'unreachable', detail: string) => void;
}

/** Each has keys, buffers and a connection to a node. Strangers are counted by the port. */
const MAX_USERS = 2_000;
/** Every client of the last ten years has one of them. With the largest groups of others, strangers take 50 ms of everybody's time for each key. */
const KEY_EXCHANGES: KexAlgorithm[] = ['curve25519-sha256', 'curve25519-sha256@libssh.org', 'ecdh-sha2-nistp256'];
/** A try with a key takes a few kilobytes. ssh2 keeps its answers to a client that does not read. */
const MAX_PRE_AUTH_BYTES = 131_072;
/** A client that was sent away closes its end, or loses it. */
const LINGER_MS = 1_000;
const KEEPALIVE_MS = 15_000;
const MIN_KEEPALIVES = 4;

/**
 * Serves SSH clients that know nothing of Xylem: `ssh web.berlin@root.example`. The host key is one for all root proxies, and comes from a registry for
 * each connection, so that none is ever out of date.
 */
export class SshGateway {
  readonly #deps: SshGatewayDeps;
  readonly #clients = new Set<SshClientConnection>();
  /** Of clients whose user is known. */
  readonly #places = new Gate(MAX_USERS);

  constructor(deps: SshGatewayDeps) {
    this.#deps = deps;
  }

  /** Never rejects. */
  async accept({ socket, source, leave }: IncomingConnection): Promise<void> {
    const { proxy, link, refused, clientTimeoutMs = CLIENT_TIMEOUT_MS } = this.#deps;
    try {
      const { hostKey, root } = await link.unary(RegistryService.getSshGateway, {});
      // Most root proxies never meet such a client.
      const { Server } = (await import('ssh2')).default;
      const algorithms = { kex: KEY_EXCHANGES, compress: NO_COMPRESSION };
      const options = { hostKeys: [hostKey], ident: 'Xylem', algorithms, ...keepalives(clientTimeoutMs) };
      const server = new Server(options, (connection) => {
        const page = pageAt(root === '' ? `${socket.localAddress ?? ''}:${socket.localPort ?? ''}` : root, proxy);
        const end = (): void => {
          connection.end();
          setTimeout(() => socket.destroy(), LINGER_MS);
        };
        let free: (() => void) | undefined;
        const entered = (user: string): void => {
          leave();
          free ??= this.#places.enter(user, end);
        };
        limitSshPeer(connection, socket);
        // ssh2 only half-closes, and then waits for a client that is no longer there.
        connection.on('error', ({ level }: Error & { readonly level?: string }) => {
          if (level === 'client-timeout') socket.destroy();
        });
        socket.on('data', () => {
          if (free === undefined && socket.bytesRead > MAX_PRE_AUTH_BYTES) socket.destroy();
        });
        const sshClient = new SshClientConnection(connection, { ...this.#deps, socket, source, page, entered, end });
        this.#clients.add(sshClient);
        connection.once('close', () => {
          this.#clients.delete(sshClient);
          free?.();
        });
      });
      // Both directions of an SSH connection end together.
      socket.once('end', () => socket.end());
      server.injectSocket(socket);
    } catch (error) {
      refused(source, 'unreachable', messageOf(error));
      socket
        .resume()
        .end(farewell(`root proxy ${proxy} cannot log you in: ${messageOf(error)}; try again, or use xylem ssh`));
      setTimeout(() => socket.destroy(), LINGER_MS);
    }
  }

  close(): void {
    for (const sshClient of this.#clients) sshClient.end();
  }
}

/** ssh2 gives up one interval after the last unanswered keepalive. */
function keepalives(timeoutMs: number): { readonly keepaliveInterval: number; readonly keepaliveCountMax: number } {
  const intervals = Math.max(MIN_KEEPALIVES, Math.ceil(timeoutMs / KEEPALIVE_MS));
  return { keepaliveInterval: timeoutMs / intervals, keepaliveCountMax: intervals - 1 };
}

/** The page that signs in SSH clients of this root proxy. Plain HTTP is served on its own machine. */
function pageAt(address: string, proxy: string): string {
  return `${isLoopback(extractHost(address)) ? 'http' : 'https'}://${address}/ssh/${proxy}`;
}

/** A greeting and SSH_MSG_DISCONNECT with "service not available", whose text clients print (RFC 4253, 6 and 11.1). */
function farewell(text: string): Buffer {
  const payload = Buffer.concat([Buffer.of(1, 0, 0, 0, 7), sshString(text), sshString('')]);
  // With both lengths before it a packet is a multiple of 8 bytes.
  const padding = 16 - ((5 + payload.length) % 8);
  const packet = sshString(Buffer.concat([Buffer.of(padding), payload, Buffer.alloc(padding)]));
  return Buffer.concat([Buffer.from('SSH-2.0-Xylem\r\n'), packet]);
}
