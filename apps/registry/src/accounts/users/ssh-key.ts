import { createHash, createPublicKey } from 'node:crypto';
import { formatSshPublicKey, parseSshPublicKeys } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { ParsedKey } from 'ssh2';
import { extractSshKey } from '../../store/records/user-record.ts';
import { parseSecurityKey, verifySecurityKey } from './security-key.ts';

/** The signature from SSH public key authentication (RFC 4252, section 7). */
export interface SshAuthSignature {
  /** The signed bytes: the session identifier followed by the authentication request. */
  readonly signed: Buffer;
  /** The signature in OpenSSL's encoding. */
  readonly signature: Buffer;
}

const MIN_RSA_BITS = 2_048;
/** The longest line that a user record can hold. */
const MAX_LINE_LENGTH = 2_048;

/**
 * Returns one canonical `authorized_keys` line for each distinct key in `lines`, where a key may span several lines.
 * Rejects with a RegistryRequestError if a key is malformed or weak, or if there are more than `maxKeys`.
 */
export async function readSshKeys(lines: readonly string[], maxKeys: number): Promise<string[]> {
  const parsed = parseSshPublicKeys(lines.join('\n'));
  if (!parsed.ok) throw new RegistryRequestError('invalid', `invalid SSH key: ${parsed.problem}`);
  // Use canonical base64, because logins look up keys by that text.
  const keys = new Map(parsed.keys.map((key) => [Buffer.from(key.body, 'base64').toString('base64'), key]));
  if (keys.size > maxKeys) throw new RegistryRequestError('invalid', `a user can have at most ${maxKeys} SSH keys`);
  return Promise.all(
    [...keys].map(async ([body, key], index) => {
      const line = formatSshPublicKey({ ...key, body });
      const problem =
        line.length > MAX_LINE_LENGTH
          ? `it is longer than ${MAX_LINE_LENGTH} characters; shorten its comment, or use a smaller key`
          : await keyProblem(key.type, body);
      if (problem === undefined) return line;
      throw new RegistryRequestError('invalid', `invalid SSH key ${index + 1} (${key.type}): ${problem}`);
    }),
  );
}

/** Returns the fingerprint of an `authorized_keys` line, as `ssh-keygen -l` prints it. */
export function fingerprintSshKey(line: string): string {
  const digest = createHash('sha256').update(extractSshKey(line), 'base64').digest('base64');
  return `SHA256:${digest.replaceAll('=', '')}`;
}

async function keyProblem(type: string, body: string): Promise<string | undefined> {
  if (parseSecurityKey(Buffer.from(body, 'base64')) !== undefined) return undefined;
  const damaged = 'it is truncated or damaged; copy the whole key';
  const key = await parse(`${type} ${body}`);
  if (key === undefined) return damaged;
  try {
    const { modulusLength = MIN_RSA_BITS } = createPublicKey(key.getPublicPEM()).asymmetricKeyDetails ?? {};
    return modulusLength < MIN_RSA_BITS ? `RSA keys must have at least ${MIN_RSA_BITS} bits` : undefined;
  } catch {
    return damaged;
  }
}

/** Reports whether an authentication request was signed by the base64-encoded key `body`. */
export async function isSignedBy(body: string, { signed, signature }: SshAuthSignature): Promise<boolean> {
  const blob = Buffer.from(body, 'base64');
  const securityKey = parseSecurityKey(blob);
  if (securityKey !== undefined) return verifySecurityKey(securityKey, signed, signature) && signed.includes(blob);
  const key = await parse(`${blob.toString('latin1', 4, 4 + blob.readUInt32BE())} ${body}`);
  const hash = key?.type !== 'ssh-rsa' ? undefined : signed.includes('rsa-sha2-256') ? 'sha256' : 'sha512';
  // Despite its declared type, verify returns an Error for a malformed signature.
  const isValid: unknown = key?.verify(signed, signature, hash);
  // A real SSH authentication request contains the public key. Checking for the key rejects signatures that were made
  // for other purposes.
  return isValid === true && signed.includes(blob);
}

async function parse(line: string): Promise<ParsedKey | undefined> {
  // Loaded lazily, because most registries never handle an SSH key.
  const { utils } = (await import('ssh2')).default;
  const key = utils.parseKey(line);
  return key instanceof Error ? undefined : key;
}
