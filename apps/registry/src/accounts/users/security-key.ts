/** FIDO security keys for SSH (`sk-` keys), as specified in OpenSSH's PROTOCOL.u2f. The ssh2 package cannot verify them. */
import { createHash, createPublicKey, verify } from 'node:crypto';
import type { JsonWebKeyInput, KeyObject } from 'node:crypto';
import { SshFieldReader } from '@xylem/pki';

const USER_PRESENT = 0x01;
/** One byte of flags and a 32-bit counter. */
const TRAILER_BYTES = 5;
const COORDINATE_BYTES = 32;

export interface FidoSshKey {
  readonly key: KeyObject;
  /** The FIDO application string, usually `ssh:`. The authenticator signs the hash of this string. */
  readonly application: Buffer;
}

/** Returns undefined unless `blob` is a valid security key in SSH wire format. */
export function parseSecurityKey(blob: Buffer): FidoSshKey | undefined {
  const fields = splitStrings(blob) ?? [];
  const [key, application] = [toJwk(fields), fields.at(-1)];
  if (key === undefined || application === undefined) return undefined;
  try {
    return { key: createPublicKey({ format: 'jwk', key }), application };
  } catch {
    return undefined;
  }
}

function toJwk(fields: readonly Buffer[]): JsonWebKeyInput['key'] | undefined {
  const [type, first, point] = fields;
  if (String(type) === 'sk-ssh-ed25519@openssh.com' && first !== undefined && fields.length === 3)
    return { kty: 'OKP', crv: 'Ed25519', x: first.toString('base64url') };
  const isEcdsa = String(type) === 'sk-ecdsa-sha2-nistp256@openssh.com' && String(first) === 'nistp256';
  if (!isEcdsa || fields.length !== 4 || point?.[0] !== 4) return undefined;
  const middle = 1 + COORDINATE_BYTES;
  return { kty: 'EC', crv: 'P-256', x: point.toString('base64url', 1, middle), y: point.toString('base64url', middle) };
}

/**
 * Verifies a signature. Like sshd by default, it requires that the user touched the key.
 *
 * @param signature The signature in the format that ssh2 provides: the raw signature (without its type and length),
 *   followed by the flags and the counter.
 */
export function verifySecurityKey({ key, application }: FidoSshKey, message: Buffer, signature: Buffer): boolean {
  const [inner, trailer] = [signature.subarray(0, -TRAILER_BYTES), signature.subarray(-TRAILER_BYTES)];
  if (((trailer[0] ?? 0) & USER_PRESENT) === 0) return false;
  const signed = Buffer.concat([sha256(application), trailer, sha256(message)]);
  if (key.asymmetricKeyType === 'ed25519') return verify(null, signed, key, inner);
  const integers = splitStrings(inner)?.map((integer) => integer.subarray(integer[0] === 0 ? 1 : 0));
  if (integers?.length !== 2 || integers.some(({ length }) => length > COORDINATE_BYTES)) return false;
  const padded = integers.flatMap((integer) => [Buffer.alloc(COORDINATE_BYTES - integer.length), integer]);
  return verify('sha256', signed, { key, dsaEncoding: 'ieee-p1363' }, Buffer.concat(padded));
}

/** Splits a sequence of SSH strings (RFC 4251, section 5). Returns undefined if a string is truncated. */
function splitStrings(bytes: Buffer): readonly Buffer[] | undefined {
  const fields: Buffer[] = [];
  try {
    for (const reader = new SshFieldReader(bytes); !reader.isDone;) fields.push(reader.string());
    return fields;
  } catch {
    return undefined;
  }
}

function sha256(bytes: Buffer): Buffer {
  return createHash('sha256').update(bytes).digest();
}
