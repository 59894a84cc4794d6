import { createPublicKey, verify } from 'node:crypto';
import { RECORDING_TICKETS } from './authority.ts';
import { SshFieldReader } from './wire.ts';

export interface VerifiedSshCertificate {
  readonly user: string;
  /** The user's ID, shortened by `abbreviateUserId`. Absent if the serial number is 0. */
  readonly userId?: string;
  /** The node that it was issued for, such as `web.berlin`. */
  readonly node: string;
  readonly logins: readonly string[];
}

/** Number of key fields in each certificate type that a registry issues (OpenSSH's PROTOCOL.certkeys). */
const KEY_FIELDS: ReadonlyMap<string, number> = new Map([
  ['ssh-ed25519-cert-v01@openssh.com', 1],
  ['ecdsa-sha2-nistp256-cert-v01@openssh.com', 2],
]);
const USER_CERTIFICATE = 1;

/**
 * Verifies a certificate that a registry issued. Returns undefined unless it is well-formed, valid now, and signed by
 * the Xylem CA of the node that it names.
 *
 * @param line The certificate in the one-line format of `id_ecdsa-cert.pub`.
 * @param authorities The contents of a `TrustedUserCAKeys` file. Keys of other CAs are ignored.
 */
export function verifySshCertificate(
  line: string,
  authorities: string,
  nowMs: number,
): VerifiedSshCertificate | undefined {
  try {
    const { signed, signer, signature, serial, isUser, keyId, logins, notBeforeMs, notAfterMs } = parse(line);
    const at = keyId.lastIndexOf('@');
    const node = keyId.slice(at + 1);
    if (!isUser || nowMs < notBeforeMs || nowMs >= notAfterMs) return undefined;
    if (!listSshAuthorities(authorities).some((each) => each.node === node && each.key.equals(signer)))
      return undefined;
    const userId = serial.some((byte) => byte !== 0) ? serial.toString('hex') : undefined;
    return isSignedByAuthority(signed, signer, withoutAlgorithm(signature))
      ? { user: keyId.slice(0, at), ...(userId !== undefined && { userId }), node, logins }
      : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Whether a certificate is for this public key. Does not verify the certificate's signature.
 *
 * @param publicKey In the SSH wire format.
 */
export function isCertificateForKey(line: string, publicKey: Buffer): boolean {
  try {
    const reader = new SshFieldReader(publicKey);
    reader.string();
    return parse(line).key.equals(reader.rest());
  } catch {
    return false;
  }
}

/** Returns Xylem's CAs in the contents of a `TrustedUserCAKeys` file. For a per-port CA, `node` ends in `:<port>`. */
export function listSshAuthorities(authorities: string): readonly { readonly node: string; readonly key: Buffer }[] {
  return authorities.split('\n').flatMap((line) => {
    const [, key, node] = /^ssh-ed25519 ([\w+/]{68}) xylem-(\S+)$/.exec(line.trim()) ?? [];
    return key === undefined || node === undefined ? [] : { node, key: Buffer.from(key, 'base64') };
  });
}

/** @param authority A key from `listSshAuthorities`. */
export function isSignedByAuthority(data: Buffer, authority: Buffer, signature: Buffer): boolean {
  const x = withoutAlgorithm(authority).toString('base64url');
  return verify(null, data, createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } }), signature);
}

/** Whether a certificate claims to be a recording ticket. Does not verify the certificate. */
export function isRecordingTicket(line: string): boolean {
  try {
    return parse(line).keyId.endsWith(`:${RECORDING_TICKETS}`);
  } catch {
    return false;
  }
}

function parse(line: string) {
  const blob = Buffer.from(line.split(' ')[1] ?? '', 'base64');
  const reader = new SshFieldReader(blob);
  const type = reader.string().toString();
  const keyFields = KEY_FIELDS.get(type);
  if (keyFields === undefined)
    throw new RangeError(
      `unsupported certificate type ${JSON.stringify(type)}; expected ${[...KEY_FIELDS.keys()].join(' or ')}`,
    );
  // Skip the nonce.
  reader.string();
  const keyStart = reader.offset;
  for (let field = 0; field < keyFields; field += 1) reader.string();
  const key = blob.subarray(keyStart, reader.offset);
  const serial = reader.bytes(8);
  const isUser = reader.uint32() === USER_CERTIFICATE;
  const keyId = reader.string().toString();
  const logins: string[] = [];
  for (const names = new SshFieldReader(reader.string()); !names.isDone;) logins.push(names.string().toString());
  const notBeforeMs = Number(reader.bytes(8).readBigUInt64BE()) * 1_000;
  const notAfterMs = Number(reader.bytes(8).readBigUInt64BE()) * 1_000;
  // Skip the critical options, the extensions and the reserved field, which concern only the SSH server.
  for (let field = 0; field < 3; field += 1) reader.string();
  const signer = reader.string();
  const signed = blob.subarray(0, reader.offset);
  return { key, signed, signer, signature: reader.string(), serial, isUser, keyId, logins, notBeforeMs, notAfterMs };
}

/** Returns the raw bytes of an encoded Ed25519 key or signature. */
function withoutAlgorithm(blob: Buffer): Buffer {
  const reader = new SshFieldReader(blob);
  reader.string();
  return reader.string();
}
