import { createPrivateKey, createPublicKey, randomBytes, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { sshKeyFields, sshKeyLine, sshPublicKey, sshString } from './wire.ts';
import { deriveP256Key, deriveSecret } from '../certificates/derived-key.ts';

export interface SshCertificateOptions {
  /** The user's public key, P-256 or Ed25519. */
  readonly key: KeyObject;
  /** User name for the key ID, which the SSH server logs. */
  readonly user: string;
  /** The user's ID in hex. Its first 64 bits become the serial number, which is otherwise 0. */
  readonly userId?: string | undefined;
  /** Accounts that the user may log in to. Must not be empty, because an empty list is valid for every account. */
  readonly logins: readonly string[];
  /** Start of validity in Unix milliseconds. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/**
 * Name suffix of the CA that issues a node's recording tickets. No SSH server trusts this CA. For a recorded node, the
 * user gets a certificate from this CA (the ticket). Only an agent of the node's site can exchange the ticket for a
 * certificate that the SSH server accepts.
 */
export const RECORDING_TICKETS = 'recording';

/**
 * Domain separation prefix for signed account states. SSH certificates start with a zero byte, so a signature over
 * account states is never valid for a certificate, or vice versa.
 */
export const ACCOUNT_STATES_CONTEXT = 'xylem account states 1\n';

const SECRET_BYTES = 32;
const USER_CERTIFICATE = 1;
/** The PKCS #8 prefix that precedes the 32-byte seed of an Ed25519 key (RFC 8410, 7). */
const ED25519_HEADER = Buffer.from('302e020100300506032b657004220420', 'hex');
const EXTENSIONS = ['X11-forwarding', 'agent-forwarding', 'port-forwarding', 'pty', 'user-rc'];

/** Returns the part of a user's ID that a certificate holds. */
export function abbreviateUserId(id: string): string {
  return id.slice(0, 16);
}

/** Derives the P-256 host key (SEC 1 PEM) that all root proxies present to plain SSH clients. */
export function sshGatewayKey(secret: Uint8Array): string {
  return deriveP256Key(secret, 'xylem-ssh-gateway').export({ type: 'sec1', format: 'pem' }).toString();
}

export function deriveEd25519Key(secret: Uint8Array, label: string): KeyObject {
  const key = Buffer.concat([ED25519_HEADER, deriveSecret(secret, label)]);
  return createPrivateKey({ key, format: 'der', type: 'pkcs8' });
}

/**
 * The SSH CA of one node. Each node has its own CA, because an SSH user certificate cannot otherwise be restricted to
 * one server.
 */
export class SshNodeAuthority {
  readonly #key: KeyObject;
  readonly #name: string;

  /**
   * @param node The node's full name, such as `web.berlin`.
   * @param port Selects the CA of the SSH server on this port, or the CA for recording tickets, instead of the node's
   * CA.
   */
  constructor(secret: Uint8Array, node: string, port?: number | typeof RECORDING_TICKETS) {
    this.#name = port === undefined ? node : `${node}:${port}`;
    this.#key = deriveEd25519Key(secret, `xylem-ssh-node ${this.#name}`);
  }

  /** The line for the server's `TrustedUserCAKeys` file. */
  get line(): string {
    return sshKeyLine(sshPublicKey(createPublicKey(this.#key)), `xylem-${this.#name}`);
  }

  /** See account-states.ts. */
  signAccountStates(text: string): Buffer {
    return sign(null, Buffer.from(ACCOUNT_STATES_CONTEXT + text), this.#key);
  }

  /** Issues a certificate in the one-line format of `id_ecdsa-cert.pub` (OpenSSH's PROTOCOL.certkeys). */
  certify({ key, user, userId = '0', logins, notBeforeMs, notAfterMs }: SshCertificateOptions): string {
    if (logins.length === 0)
      throw new RangeError('an SSH certificate needs at least one login; without one it is valid for every account');
    const { type, fields } = sshKeyFields(key);
    const body = Buffer.concat([
      sshString(`${type}-cert-v01@openssh.com`),
      sshString(randomBytes(SECRET_BYTES)),
      fields,
      uint64(BigInt(`0x${abbreviateUserId(userId)}`)),
      Buffer.of(0, 0, 0, USER_CERTIFICATE),
      sshString(`${user}@${this.#name}`),
      sshString(Buffer.concat(logins.map(sshString))),
      uint64(BigInt(Math.floor(notBeforeMs / 1_000))),
      uint64(BigInt(Math.floor(notAfterMs / 1_000))),
      sshString(''),
      sshString(Buffer.concat(EXTENSIONS.flatMap((name) => [sshString(`permit-${name}`), sshString('')]))),
      sshString(''),
      sshString(sshPublicKey(createPublicKey(this.#key))),
    ]);
    const signature = Buffer.concat([sshString('ssh-ed25519'), sshString(sign(null, body, this.#key))]);
    return sshKeyLine(Buffer.concat([body, sshString(signature)]), `${user}@${this.#name}`);
  }
}

function uint64(value: bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(value);
  return bytes;
}
