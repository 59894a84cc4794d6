import { sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { sshString } from '@xylem/trust/pki';
import type { Client, ParsedKey } from 'ssh2';

/** What ssh2 keeps to itself, as of 1.17. Only limits.ts reads it, too. */
interface Protocol {
  authPK(username: string, key: ParsedKey, algorithm?: string, signs?: unknown): void;
  readonly _kex: { readonly sessionID: Buffer };
  readonly _authsQueue: string[];
  readonly _cipher: { encrypt(packet: Buffer): void };
  readonly _packetRW: {
    readonly write: { readonly allocStart: number; alloc(bytes: number): Buffer; finalize(packet: Buffer): Buffer };
  };
}

const PLAIN = 'ecdsa-sha2-nistp256';
const CERTIFIED = 'ecdsa-sha2-nistp256-cert-v01@openssh.com';
/** RFC 4252, 5. */
const USERAUTH_REQUEST = 50;
const COORDINATE_BYTES = 32;

/**
 * Lets a client log in by an SSH certificate, which ssh2 does not know: a signature bears the plain name of its algorithm, and not that
 * of the certificate. Call it when the client has begun to connect. Returns the key to log in with.
 *
 * @param certificate As on the wire of SSH.
 */
export async function certifiedKey(client: Client, key: KeyObject, certificate: Buffer): Promise<ParsedKey> {
  const ssh2 = await import('ssh2');
  const certified = ssh2.default.utils.parseKey(key.export({ type: 'sec1', format: 'pem' }));
  if (certified instanceof Error) throw certified;
  Object.assign(certified, { type: CERTIFIED, getPublicSSH: () => certificate });
  const protocol = Reflect.get(client, '_protocol') as Protocol;
  const asks = protocol.authPK.bind(protocol);
  protocol.authPK = (username, used, algorithm, signs) => {
    if (used !== certified || signs === undefined) return asks(username, used, algorithm, signs);
    const request = Buffer.concat([
      Buffer.of(USERAUTH_REQUEST),
      ...[username, 'ssh-connection', 'publickey'].map(sshString),
      Buffer.of(1),
      sshString(CERTIFIED),
      sshString(certificate),
    ]);
    const signature = sign('sha256', Buffer.concat([sshString(protocol._kex.sessionID), request]), {
      key,
      dsaEncoding: 'ieee-p1363',
    });
    const halves = [signature.subarray(0, COORDINATE_BYTES), signature.subarray(COORDINATE_BYTES)];
    const numbers = sshString(Buffer.concat(halves.map((half) => sshString(positive(half)))));
    const message = Buffer.concat([request, sshString(Buffer.concat([sshString(PLAIN), numbers]))]);
    const { write } = protocol._packetRW;
    const packet = write.alloc(message.length);
    packet.set(message, write.allocStart);
    protocol._authsQueue.push('publickey');
    protocol._cipher.encrypt(write.finalize(packet));
  };
  return certified;
}

/** RFC 4251, 5: no superfluous zeros, and one where the number would be read as negative. */
function positive(number: Buffer): Buffer {
  const from = number.findIndex((byte) => byte !== 0);
  const short = number.subarray(Math.max(0, from));
  return (short[0] ?? 0) > 127 ? Buffer.concat([Buffer.of(0), short]) : short;
}
