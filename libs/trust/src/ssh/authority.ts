import { createPrivateKey, createPublicKey, randomBytes, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import * as z from 'zod';
import { sshKeyFields, sshKeyLine, sshPublicKey, sshString } from './wire.ts';
import { derivedKey, derivedSecret } from '../certificates/derived-key.ts';
import { askAs } from '../joining/enrolment.ts';
import type { ProxyFor } from '../joining/enrolment.ts';
import { readIdentityFolder } from '../credentials/identity-folder.ts';

/** What a certificate says. */
export interface SshGrant {
  /** Of the user: P-256 or Ed25519. */
  readonly key: KeyObject;
  /** For the server's log. */
  readonly user: string;
  /** Names that the user may log in as; at least one, because a server takes none for all. */
  readonly logins: readonly string[];
  /** Milliseconds since 1970. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

const SECRET_BYTES = 32;
const USER_CERTIFICATE = 1;
/** PKCS #8 of an Ed25519 key up to its 32 bytes (RFC 8410, 7). */
const ED25519_HEADER = Buffer.from('302e020100300506032b657004220420', 'hex');
const EXTENSIONS = ['X11-forwarding', 'agent-forwarding', 'port-forwarding', 'pty', 'user-rc'];

/** The host key that all root proxies show to plain SSH clients: PEM (SEC 1) of a P-256 key. */
export function sshGatewayKey(secret: Uint8Array): string {
  return derivedKey(secret, 'xylem-ssh-gateway').export({ type: 'sec1', format: 'pem' }).toString();
}

/**
 * The SSH certificate authority of one node. A certificate that is good at one node is good at no other, because an SSH server has no
 * other way to know for which server it was given.
 */
export class SshNodeAuthority {
  readonly #key: KeyObject;
  readonly #name: string;

  /** @param node `web.berlin` */
  constructor(secret: Uint8Array, node: string) {
    const seed = derivedSecret(secret, `xylem-ssh-node ${node}`);
    this.#key = createPrivateKey({ key: Buffer.concat([ED25519_HEADER, seed]), format: 'der', type: 'pkcs8' });
    this.#name = node;
  }

  /** The line for the server's `TrustedUserCAKeys` file. */
  get line(): string {
    return sshKeyLine(sshPublicKey(createPublicKey(this.#key)), `xylem-${this.#name}`);
  }

  /** One line as in `id_ecdsa-cert.pub` (OpenSSH's PROTOCOL.certkeys). */
  certify({ key, user, logins, notBeforeMs, notAfterMs }: SshGrant): string {
    if (logins.length === 0) throw new RangeError('an SSH certificate without logins is good for all');
    const { type, fields } = sshKeyFields(key);
    const body = Buffer.concat([
      sshString(`${type}-cert-v01@openssh.com`),
      sshString(randomBytes(SECRET_BYTES)),
      fields,
      uint64(0n),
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

/** Where users ask for certificates that SSH servers take. */
export const SSH_PATH = '/v1/ssh';

const LINE = /^[\x20-\x7e]{0,4000}$/;
const answer = z.object({
  certificate: z.string().regex(LINE),
  logins: z.array(z.string().regex(/^[^\p{C}\p{Zl}\p{Zp}]{0,4000}$/u)),
  notAfterMs: z.int(),
  authorities: z.array(z.string().regex(LINE)),
  denial: z.string().regex(LINE),
});

/** What a registry says of a user's logins at one node. */
export type SshLogin = z.output<typeof answer>;

/**
 * Asks for a certificate for the key of the login in this folder. Rejects with an EnrolmentError, or a KeyFileError when there is no login.
 *
 * @param target `web.berlin:22`
 */
export async function askForSshCertificate(
  directory: string,
  target: string,
  proxyFor: ProxyFor = () => undefined,
): Promise<SshLogin> {
  return askAs(readIdentityFolder(directory), SSH_PATH, target, answer, proxyFor);
}
