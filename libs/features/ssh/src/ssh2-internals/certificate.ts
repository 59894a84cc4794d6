import { sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { sshString } from '@xylem/pki';
import type { Client, ParsedKey } from 'ssh2';
import { getProtocol } from './fields.ts';

const PLAIN = 'ecdsa-sha2-nistp256';
const CERTIFIED = 'ecdsa-sha2-nistp256-cert-v01@openssh.com';
/** The message number of SSH_MSG_USERAUTH_REQUEST (RFC 4252, 5). */
const USERAUTH_REQUEST = 50;
const COORDINATE_BYTES = 32;

/**
 * Adds certificate authentication, which ssh2 lacks: the signature must name the key's algorithm, not the
 * certificate's. Call it after the client has started connecting. Returns the key to log in with.
 *
 * @param certificate The certificate in SSH wire format.
 */
export async function certifiedKey(client: Client, key: KeyObject, certificate: Buffer): Promise<ParsedKey> {
  const ssh2 = await import('ssh2');
  const certified = ssh2.default.utils.parseKey(key.export({ type: 'sec1', format: 'pem' }));
  if (certified instanceof Error) throw certified;
  Object.assign(certified, { type: CERTIFIED, getPublicSSH: () => certificate });
  const protocol = getProtocol(client);
  const original = protocol.authPK.bind(protocol);
  protocol.authPK = (username, used, algorithm, signs) => {
    if (used !== certified || signs === undefined) return original(username, used, algorithm, signs);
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

/** Encodes an mpint (RFC 4251, 5): no leading zeros, except one that keeps the number positive. */
function positive(number: Buffer): Buffer {
  const from = number.findIndex((byte) => byte !== 0);
  const short = number.subarray(Math.max(0, from));
  return (short[0] ?? 0) > 127 ? Buffer.concat([Buffer.of(0), short]) : short;
}
