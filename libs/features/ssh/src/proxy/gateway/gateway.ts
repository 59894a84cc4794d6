import type { Socket } from 'node:net';
import { formatLocalAddress } from '@xylem/net';
import { sshString } from '@xylem/pki';
import { errorMessage, PreAuthLimiter } from '@xylem/base';
import { explainOversizedPackets, limitSshPeer, serverOptions, SshTransport } from '../../index.ts';
import { RegistryService } from '@xylem/wire/registry';
import { extractHost, isLoopback } from '@xylem/proxy/net/clients';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import { SshClientConnection } from './client-connection.ts';
import type { SshClientConnectionDeps } from './client-connection.ts';
import { greetSilentClient, skipRepeatedGreeting, SSH_IDENTIFICATION } from './greeting.ts';
import type { NodeSshClientDeps } from '../node-ssh.ts';
import type { FeatureHost, Gateway } from '@xylem/proxy/feature';

export interface SshGatewayDeps
  extends
    Pick<SshClientConnectionDeps, 'link' | 'sessions' | 'signIn' | 'nodes' | 'audit'>,
    Pick<FeatureHost, 'proxy' | 'clientTimeoutMs' | 'refused'> {
  readonly onRelayRefused: NodeSshClientDeps['onRelayRefused'];
  readonly greetingDelayMs: number;
}

/**
 * Maximum authenticated clients, each of which holds keys, buffers and a node connection. The listener limits
 * unauthenticated ones.
 */
const MAX_USERS = 2_000;
const EVICTED = `the SSH gateway is at its limit of ${MAX_USERS} clients, and you have more connections than other users; close some of your connections`;
/** The signature algorithms that registries can verify. ssh2's default list lacks security keys and includes SHA-1. */
const USER_KEY_SIGNATURES = [
  'ssh-ed25519',
  'ecdsa-sha2-nistp256',
  'ecdsa-sha2-nistp384',
  'ecdsa-sha2-nistp521',
  'sk-ssh-ed25519@openssh.com',
  'sk-ecdsa-sha2-nistp256@openssh.com',
  'rsa-sha2-512',
  'rsa-sha2-256',
];
/**
 * Maximum bytes that a client may send before authenticating. An attempt takes a few kilobytes. Without a limit, ssh2
 * would buffer responses indefinitely for a client that does not read them.
 */
const MAX_PRE_AUTH_BYTES = 131_072;
/** Time allowed for a rejected client to close its end. */
const LINGER_MS = 1_000;
const KEEPALIVE_MS = 15_000;
const MIN_KEEPALIVES = 4;

/**
 * Serves standard SSH clients, as in `ssh web.berlin@root.example`. All root proxies share one host key, which is
 * fetched from a registry for each connection so that it is never stale.
 */
export class SshGateway implements Gateway {
  /** The start of a client's identification string (RFC 4253, 4.2). */
  readonly prefix = Buffer.from('SSH-');
  readonly #deps: SshGatewayDeps;
  readonly #clients = new Set<SshClientConnection>();
  /** Limits the number of authenticated clients. */
  readonly #slots = new PreAuthLimiter(MAX_USERS);

  constructor(deps: SshGatewayDeps) {
    this.#deps = deps;
  }

  greet(socket: Socket): () => void {
    return greetSilentClient(socket, this.#deps.greetingDelayMs);
  }

  /** Serves one SSH connection. Never rejects. */
  async accept({ socket, source, leave }: IncomingConnection): Promise<void> {
    const { proxy, link, refused, onRelayRefused, clientTimeoutMs } = this.#deps;
    skipRepeatedGreeting(socket);
    try {
      const { hostKey, root } = await link.unary(RegistryService.getSshGateway, {});
      // Load ssh2 lazily, because most root proxies never need it.
      const { Server } = (await import('ssh2')).default;
      const options = { ...serverOptions(hostKey), ...keepalives(clientTimeoutMs) };
      const server = new Server(options, (connection) => {
        const page = signInUrl(root === '' ? formatLocalAddress(socket) : root, proxy);
        const end = (cause?: string): void => {
          if (cause === undefined) connection.end();
          else transport.disconnect(`xylem: ${cause}`);
          setTimeout(() => socket.destroy(), LINGER_MS);
        };
        let releaseSlot: (() => void) | undefined;
        const onAuthenticated = (user: string): void => {
          leave();
          transport.onProblem = (detail) => onRelayRefused({ user, source, detail });
          releaseSlot ??= this.#slots.acquire(user, () => transport.abort(EVICTED));
        };
        const transport = new SshTransport(connection, socket);
        transport.onProblem = (detail) => onRelayRefused({ source, detail });
        limitSshPeer(connection, transport);
        explainOversizedPackets(connection, transport);
        transport.announceSignatureAlgorithms(USER_KEY_SIGNATURES);
        // After an error ssh2 only half-closes the socket, which would stay open if the client is unreachable.
        connection.on('error', ({ level }: Error & { readonly level?: string }) => {
          if (level === 'client-timeout') transport.abort('the client did not answer its keepalives');
        });
        socket.on('data', () => {
          if (releaseSlot !== undefined || socket.bytesRead <= MAX_PRE_AUTH_BYTES) return;
          transport.abort(`the client sent more than ${MAX_PRE_AUTH_BYTES} bytes before it logged in`);
          socket.destroy();
        });
        const sshClient = new SshClientConnection(connection, {
          ...this.#deps,
          transport,
          source,
          page,
          onAuthenticated,
          end,
        });
        this.#clients.add(sshClient);
        connection.once('close', () => {
          this.#clients.delete(sshClient);
          releaseSlot?.();
        });
      });
      // Both directions of an SSH connection end together.
      socket.once('end', () => socket.end());
      server.injectSocket(socket);
    } catch (error) {
      refused(source, 'unreachable', errorMessage(error));
      socket.write(SSH_IDENTIFICATION);
      socket
        .resume()
        .end(
          disconnectMessage(
            `root proxy ${proxy} cannot log you in: ${errorMessage(error)}; try again, or use xylem ssh`,
          ),
        );
      setTimeout(() => socket.destroy(), LINGER_MS);
    }
  }

  close(): void {
    for (const sshClient of this.#clients) sshClient.end();
  }
}

/** Returns the keepalive settings for a timeout. ssh2 disconnects one interval after the last unanswered keepalive. */
function keepalives(timeoutMs: number): { readonly keepaliveInterval: number; readonly keepaliveCountMax: number } {
  const intervals = Math.max(MIN_KEEPALIVES, Math.ceil(timeoutMs / KEEPALIVE_MS));
  return { keepaliveInterval: timeoutMs / intervals, keepaliveCountMax: intervals - 1 };
}

/** Returns the URL where SSH users get a sign-in code. Loopback addresses use plain HTTP. */
function signInUrl(address: string, proxy: string): string {
  return `${isLoopback(extractHost(address)) ? 'http' : 'https'}://${address}/ssh/${proxy}`;
}

/** Builds an SSH_MSG_DISCONNECT with a description for the client to print (RFC 4253, 11.1). */
function disconnectMessage(text: string): Buffer {
  const payload = Buffer.concat([Buffer.of(1, 0, 0, 0, 7), sshString(text), sshString('')]);
  // A packet, including its two length fields, must be a multiple of 8 bytes.
  const padding = 16 - ((5 + payload.length) % 8);
  return sshString(Buffer.concat([Buffer.of(padding), payload, Buffer.alloc(padding)]));
}
