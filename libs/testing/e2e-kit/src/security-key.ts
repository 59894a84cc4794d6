/** An ssh-agent that emulates FIDO security keys in software (OpenSSH's PROTOCOL.u2f and PROTOCOL.agent). */
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server } from 'node:net';
import { sshString } from '@xylem/pki';

const APPLICATION = 'ssh:';
const MESSAGE = { failure: 5, list: 11, identities: 12, sign: 13, signature: 14 } as const;
/** Signature trailer with the user presence flag set and a counter of 1. */
const TRAILER = Buffer.of(1, 0, 0, 0, 1);

export interface SecurityKey {
  /** The content of its .pub file. */
  readonly line: string;
  readonly blob: Buffer;
  readonly sign: (message: Buffer) => Buffer;
}

export function makeSecurityKey(kind: 'ed25519' | 'ecdsa'): SecurityKey {
  const isEcdsa = kind === 'ecdsa';
  const type = isEcdsa ? 'sk-ecdsa-sha2-nistp256@openssh.com' : 'sk-ssh-ed25519@openssh.com';
  const pair = isEcdsa ? generateKeyPairSync('ec', { namedCurve: 'P-256' }) : generateKeyPairSync('ed25519');
  const point = pair.publicKey.export({ format: 'der', type: 'spki' }).subarray(isEcdsa ? -65 : -32);
  const blob = Buffer.concat([type, ...(isEcdsa ? ['nistp256'] : []), point, APPLICATION].map(sshString));
  return {
    line: `${type} ${blob.toString('base64')} yubikey\n`,
    blob,
    sign(message) {
      const signed = Buffer.concat([sha256(APPLICATION), TRAILER, sha256(message)]);
      const raw = sign(isEcdsa ? 'sha256' : null, signed, pair.privateKey);
      return Buffer.concat([sshString(type), sshString(isEcdsa ? encodeEcdsaIntegers(raw) : raw), TRAILER]);
    },
  };
}

/** Converts the two integers of a DER-encoded ECDSA signature to SSH strings. */
function encodeEcdsaIntegers(der: Buffer): Buffer {
  const end = 4 + der.readUInt8(3);
  return Buffer.concat([der.subarray(4, end), der.subarray(end + 2)].map(sshString));
}

function sha256(data: string | Buffer): Buffer {
  return createHash('sha256').update(data).digest();
}

/** Starts an agent that serves one key on a Unix socket. */
export async function startSecurityKeyAgent(path: string, key: SecurityKey): Promise<Server> {
  const server = createServer((socket) => {
    let pending = Buffer.alloc(0);
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk]);
      while (pending.length >= 4 && pending.length >= 4 + pending.readUInt32BE()) {
        const end = 4 + pending.readUInt32BE();
        socket.write(sshString(respond(pending.subarray(4, end), key)));
        pending = pending.subarray(end);
      }
    });
  });
  await once(server.listen(path), 'listening');
  return server;
}

function respond(request: Buffer, key: SecurityKey): Buffer {
  if (request[0] === MESSAGE.list)
    return Buffer.concat([Buffer.of(MESSAGE.identities, 0, 0, 0, 1), sshString(key.blob), sshString('')]);
  if (request[0] !== MESSAGE.sign) return Buffer.of(MESSAGE.failure);
  // The request consists of the type, key, message and flags.
  const message = request.subarray(1 + 4 + key.blob.length + 4, -4);
  return Buffer.concat([Buffer.of(MESSAGE.signature), sshString(key.sign(message))]);
}
