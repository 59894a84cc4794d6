import { existsSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { messageOf } from '@xylem/base';
import { writeCertificateFile, sshKeyLine } from '@xylem/trust/pki';
import type { ServiceAddress } from '@xylem/service';
import type { ServerHostKeyAlgorithm } from 'ssh2';
import { connectNode, refused } from './connect.ts';
import type { NodeRefusal } from './connect.ts';
import type { Resolver } from './resolve.ts';

/** What an agent knows of a node's host key. */
export type HostKey = { readonly kind: 'known'; readonly key: Buffer } | NodeRefusal;

export interface HostKeysOptions {
  /** Holds one file for each node. */
  readonly folder: string;
  readonly resolve: Resolver | undefined;
}

/** OpenSSH 9.8 locks out addresses that often leave before they log in: a second of penalty each, from 15 s on. */
const FRESH_MS = 10_000;
const READ_MS = 5_000;
const SSH_PORT = 22;
/** Of keys of the type ssh-rsa. */
const RSA_SIGNATURES: readonly ServerHostKeyAlgorithm[] = ['rsa-sha2-512', 'rsa-sha2-256'];

/**
 * Host keys of SSH servers, read inside the leaf cluster. The first one that is seen is remembered, and another one is refused until an
 * administrator removes the first.
 */
export class HostKeys {
  readonly #options: HostKeysOptions;
  /** By name and port of the node. */
  readonly #reads = new Map<string, { readonly atMs: number; readonly key: Promise<HostKey> }>();

  /** Lines that could not be written to their files, by file. An operator must still get in when the disk is full. */
  readonly #unsaved = new Map<string, string>();

  constructor(options: HostKeysOptions) {
    this.#options = options;
  }

  /** Never rejects. @param node As users name it. */
  of(node: string, port: number, address: ServiceAddress): Promise<HostKey> {
    const name = port === SSH_PORT ? node : `${node}:${port}`;
    const last = this.#reads.get(name);
    const nowMs = performance.now();
    if (last !== undefined && nowMs - last.atMs < FRESH_MS) return last.key;
    const key = this.#read(name, address).catch((error: unknown): HostKey => {
      const detail = messageOf(error);
      return refused('denied', `the SSH host key of ${node} cannot be read: ${detail}`);
    });
    this.#reads.set(name, { atMs: nowMs, key });
    // What was wrong may be mended by now.
    void key.then(({ kind }) => kind === 'failed' && this.#reads.delete(name));
    return key;
  }

  async #read(name: string, address: ServiceAddress): Promise<HostKey> {
    const { folder, resolve } = this.#options;
    const signal = AbortSignal.timeout(READ_MS);
    const connected = await connectNode({ address, timeoutMs: READ_MS, signal, ...(resolve && { resolve }) });
    if (connected.kind === 'failed') return connected;
    const file = join(folder, `host-key-${name}.pub`);
    const saved = existsSync(file) ? readFileSync(file, 'utf8') : undefined;
    const line = saved ?? this.#unsaved.get(file);
    const [type, known] = line?.split(' ') ?? [];
    const key = await readHostKey(connected.socket, type);
    if (known !== undefined && known !== key.toString('base64')) return refused('denied', changed(file));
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
 * The host key that an SSH server shows, of the known type where the server has one. Whether the server has the private key is
 * for the user's own SSH client to see. Ends the socket.
 */
async function readHostKey(sock: Socket, known: string | undefined): Promise<Buffer> {
  // Most agents are never asked.
  const { default: ssh2 } = await import('ssh2');
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const client = new ssh2.Client();
  client.on('error', () => reject(new Error('no SSH server answers there, or none that is known here')));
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

/** Short, because root proxies pass on no more than 256 characters. */
function changed(file: string): string {
  return `its SSH host key has changed; if the server was set up anew, run on the agent's machine: rm ${file}`;
}
