import { existsSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { writeCertificateFile, sshKeyLine } from '@xylem/trust/pki';
import type { ServiceAddress } from '@xylem/service';
import type { ServerHostKeyAlgorithm } from 'ssh2';
import { connectNode, nodeDialFailure } from './connect.ts';
import type { NodeDialFailure } from './connect.ts';
import type { Resolver } from './resolve.ts';

/** Result of looking up a node's SSH host key. */
export type HostKeyResult = { readonly kind: 'known'; readonly key: Buffer } | NodeDialFailure;

export interface HostKeyStoreOptions {
  /** Directory that stores one pinned host key file per node. */
  readonly directory: string;
  readonly resolve: Resolver | undefined;
}

/** Cache lifetime. OpenSSH 9.8 adds 1 s of penalty per disconnect before login, and blocks the address from 15 s. */
const FRESH_MS = 10_000;
const READ_MS = 5_000;
const SSH_PORT = 22;
/** Signature algorithms for ssh-rsa keys. */
const RSA_SIGNATURES: readonly ServerHostKeyAlgorithm[] = ['rsa-sha2-512', 'rsa-sha2-256'];

/**
 * Fetches the host keys of SSH servers from inside the leaf cluster, with trust on first use. The first key is pinned,
 * and a different key is rejected until an administrator deletes the pinned one.
 */
export class HostKeyStore {
  readonly #options: HostKeyStoreOptions;
  /** Recent lookups, keyed by node name and port. */
  readonly #reads = new Map<string, { readonly atMs: number; readonly key: Promise<HostKeyResult> }>();

  /** Pinned keys that could not be written, keyed by path. They keep SSH access working when the disk is full. */
  readonly #unsaved = new Map<string, string>();

  constructor(options: HostKeyStoreOptions) {
    this.#options = options;
  }

  /** Returns the host key of the node that users dial as `node`. Never rejects. */
  of(node: string, port: number, address: ServiceAddress): Promise<HostKeyResult> {
    const name = port === SSH_PORT ? node : `${node}:${port}`;
    const last = this.#reads.get(name);
    const nowMs = performance.now();
    if (last !== undefined && nowMs - last.atMs < FRESH_MS) return last.key;
    const key = this.#read(name, address).catch((error: unknown): HostKeyResult => {
      const detail = errorMessage(error);
      return nodeDialFailure('denied', `the SSH host key of ${node} cannot be read: ${detail}`);
    });
    this.#reads.set(name, { atMs: nowMs, key });
    // Do not cache failures, so that a fix takes effect on the next dial.
    void key.then(({ kind }) => kind === 'failed' && this.#reads.delete(name));
    return key;
  }

  async #read(name: string, address: ServiceAddress): Promise<HostKeyResult> {
    const { directory, resolve } = this.#options;
    const signal = AbortSignal.timeout(READ_MS);
    const connected = await connectNode({ address, timeoutMs: READ_MS, signal, ...(resolve && { resolve }) });
    if (connected.kind === 'failed') return connected;
    const file = join(directory, `host-key-${name}.pub`);
    const saved = existsSync(file) ? readFileSync(file, 'utf8') : undefined;
    const line = saved ?? this.#unsaved.get(file);
    const [type, known] = line?.split(' ') ?? [];
    const key = await readHostKey(connected.socket, type);
    if (known !== undefined && known !== key.toString('base64'))
      return nodeDialFailure('denied', formatKeyChanged(file));
    if (saved === undefined || known === undefined)
      this.#remember(file, `${sshKeyLine(key, `seen-${new Date().toISOString()}`)}\n`);
    return { kind: 'known', key };
  }

  #remember(file: string, line: string): void {
    try {
      writeCertificateFile(file, line);
      this.#unsaved.delete(file);
    } catch {
      this.#unsaved.set(file, line);
    }
  }
}

/**
 * Reads an SSH server's host key, preferring the `known` key type, and destroys the socket. It does not verify that the
 * server has the private key; the user's SSH client does that.
 */
async function readHostKey(sock: Socket, known: string | undefined): Promise<Buffer> {
  // Loaded lazily, because most agents never need it.
  const { default: ssh2 } = await import('ssh2');
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const client = new ssh2.Client();
  client.on('error', () => reject(new Error('no compatible SSH server responded on this port')));
  const first = known === 'ssh-rsa' ? RSA_SIGNATURES : known === undefined ? [] : [known as ServerHostKeyAlgorithm];
  client.connect({
    sock,
    username: 'xylem',
    readyTimeout: READ_MS,
    algorithms: { serverHostKey: { prepend: [...first], append: [], remove: [] } },
    hostVerifier: (key: Buffer) => {
      resolve(key);
      return false;
    },
  });
  return promise.finally(() => sock.destroy());
}

/** Formats the error for a changed host key. It is short because root proxies truncate details to 256 characters. */
function formatKeyChanged(file: string): string {
  return `its SSH host key has changed; if the server was reinstalled, run on the agent's machine: rm ${file}`;
}
