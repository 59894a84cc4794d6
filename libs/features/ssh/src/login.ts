import type { KeyObject } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { escapeUnprintable } from '@xylem/base';
import type { Client, NextAuthHandler, ParsedKey, ServerHostKeyAlgorithm } from 'ssh2';
import type { NodeAuthenticator } from './node-authentication.ts';
import { certifiedKey } from './ssh2-internals/certificate.ts';
import { limitSshPeer, NO_COMPRESSION } from './ssh2-internals/limits.ts';
import { ignoreRefusedEnvironment } from './ssh2-internals/requests.ts';
import { SSH_SOFTWARE_VERSION, SshTransport } from './transport.ts';

export interface NodeCertificate {
  /** P-256 private key. */
  readonly key: KeyObject;
  /** The certificate in SSH wire format. */
  readonly certificate: Buffer;
}

/** An authenticated connection to a node's SSH server. */
export interface NodeConnection {
  readonly client: Client;
  readonly transport: SshTransport;
}

const KEEPALIVE_MS = 45_000;
/**
 * The connection is closed after this many keepalive intervals without data. The total exceeds the two-minute resume
 * timeout.
 */
const MAX_SILENT_KEEPALIVES = 4;
/** Time allowed for in-flight data on logout. */
const END_MS = 5_000;
/** Time allowed for a whole login, including the user's answers. */
const LOGIN_MS = 300_000;
export const NODE_CLOSED = 'The node closed the connection.';
/** ssh2's errors for a failed negotiation, each with the sshd_config keyword and the values that resolve it. */
const ALGORITHM_MISMATCHES = [
  {
    pattern: /no matching key exchange/,
    kind: 'key exchange',
    keyword: 'KexAlgorithms',
    examples: 'mlkem768x25519-sha256 or curve25519-sha256',
  },
  { pattern: /no matching \S+ cipher/, kind: 'cipher', keyword: 'Ciphers', examples: 'aes256-gcm@openssh.com' },
  { pattern: /no matching \S+ MAC/, kind: 'MAC', keyword: 'MACs', examples: 'hmac-sha2-256-etm@openssh.com' },
] as const;

/**
 * Closes the connection if the node sends no data at all. ssh2's own check counts only the answers to its keepalives,
 * which may wait behind minutes of output on a slow link.
 */
function closeWhenSilent(stream: Duplex, transport: SshTransport): void {
  let silent = 0;
  const timer = setInterval(() => {
    silent = stream.isPaused() ? 0 : silent + 1;
    if (silent >= MAX_SILENT_KEEPALIVES) transport.abort('the node did not answer its keepalives');
  }, KEEPALIVE_MS).unref();
  stream.on('data', () => (silent = 0)).once('close', () => clearInterval(timer));
}

/** Logs in to an SSH server that must present `hostKey`. Rejects with a user-facing error. */
export async function logInToNode(
  { stream, hostKey }: { readonly stream: Duplex; readonly hostKey: Buffer },
  username: string,
  own: NodeCertificate | undefined,
  authenticator: NodeAuthenticator,
): Promise<NodeConnection> {
  const { default: ssh2 } = await import('ssh2');
  if (stream.destroyed) throw new Error(NODE_CLOSED);
  // ssh2 leaves a half-closed stream open, so a server that has died would go unnoticed.
  stream.once('end', () => stream.end());
  const client = new ssh2.Client();
  const ready = Promise.withResolvers<void>();
  const refusal = describeRefusal(username, own !== undefined);
  client.once('ready', ready.resolve);
  client.on('error', (error) => ready.reject(new Error(describeSshError(error, refusal))));
  client.once('close', () => ready.reject(new Error(transport.abortCause ?? NODE_CLOSED)));
  client.connect({
    sock: stream,
    username,
    ident: SSH_SOFTWARE_VERSION,
    // Request only the type of the attested host key, because the node may have other host keys.
    algorithms: { compress: NO_COMPRESSION, serverHostKey: signatureAlgorithms(hostKey) },
    readyTimeout: LOGIN_MS,
    keepaliveInterval: KEEPALIVE_MS,
    keepaliveCountMax: Number.MAX_SAFE_INTEGER,
    hostVerifier: (key: Buffer) => {
      if (hostKey.equals(key)) return true;
      ready.reject(new Error('The host key of the node does not match the key that its agent reported.'));
      return false;
    },
    authHandler: (methods: readonly string[] | null, _isPartial: boolean | null, attempt: NextAuthHandler) =>
      authenticator.next(methods, attempt),
  });
  ignoreRefusedEnvironment(client);
  const transport = new SshTransport(client, stream);
  limitSshPeer(client, transport);
  const certificate: Promise<ParsedKey | undefined> =
    own !== undefined
      ? certifiedKey(client, own.key, own.certificate).catch(() => undefined)
      : Promise.resolve(undefined);
  authenticator.attach(client, transport, certificate, () => ready.reject(new Error(refusal)));
  try {
    await ready.promise;
    closeWhenSilent(stream, transport);
    return { client, transport };
  } catch (error) {
    stream.destroy();
    throw error;
  }
}

/** Logs out gracefully, and forces the connection closed after a short delay. */
export function logOutOfNode({ client, transport: { stream } }: NodeConnection): void {
  if (stream.destroyed) return;
  const late = setTimeout(() => stream.destroy(), END_MS);
  client.once('close', () => clearTimeout(late)).end();
}

/** Returns the algorithms with which a host key signs. */
function signatureAlgorithms(hostKey: Buffer): ServerHostKeyAlgorithm[] {
  const all = ['ssh-ed25519', 'ecdsa-sha2-nistp256', 'ecdsa-sha2-nistp384', 'ecdsa-sha2-nistp521'] as const;
  const type = all.find((name) => hostKey.toString('latin1', 4, 4 + name.length) === name);
  return type === undefined ? ['rsa-sha2-512', 'rsa-sha2-256', 'ssh-rsa'] : [type];
}

function describeRefusal(username: string, hasCertificate: boolean): string {
  const remedy = hasCertificate
    ? ' Check that the account exists, and that sshd trusts the key from xylem ssh-authority.'
    : '';
  return `Authentication to the node failed for the account ${escapeUnprintable(username)}.${remedy}`;
}

function describeSshError({ message, level }: Error & { readonly level?: string }, refusal: string): string {
  if (level === 'client-authentication') return refusal;
  // Match the message text, because ssh2 has no error code that tells which kind of algorithm could not be negotiated.
  const mismatch = ALGORITHM_MISMATCHES.find(({ pattern }) => pattern.test(message));
  if (mismatch === undefined) return `SSH failed: ${message}`;
  const remedy = `Connect with xylem ssh if the node is not recorded, or add ${mismatch.examples} to ${mismatch.keyword} in the node's sshd_config.`;
  return `The node offers no ${mismatch.kind} that Xylem supports. ${remedy}`;
}
