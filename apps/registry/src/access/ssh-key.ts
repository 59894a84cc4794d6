import { createPublicKey } from 'node:crypto';
import { formatSshPublicKey, parseSshPublicKeys } from '@xylem/base';
import type { ParsedKey } from 'ssh2';
import { AuthorityError } from '../state/request-error.ts';
import { parseSecurityKey, verifySecurityKey } from './security-key.ts';

/** How a user has proven a key to an SSH server (RFC 4252, 7). */
export interface SshProof {
  /** The signed bytes: the session, and the request to log in. */
  readonly signed: Buffer;
  /** As OpenSSL has it. */
  readonly signature: Buffer;
}

const MIN_RSA_BITS = 2_048;
/** The longest line that a user record can hold. */
const MAX_LINE_LENGTH = 2_048;

/**
 * Returns one canonical `authorized_keys` line for each distinct key in `lines`, where a key may span several lines.
 * Rejects with an AuthorityError if a key is malformed or weak, or if there are more than `maxKeys`.
 */
export async function readSshKeys(lines: readonly string[], maxKeys: number): Promise<string[]> {
  const parsed = parseSshPublicKeys(lines.join('\n'));
  if (!parsed.ok) throw new AuthorityError('invalid', `invalid SSH key: ${parsed.problem}`);
  // Logins look a key up by its canonical base64.
  const keys = new Map(parsed.keys.map((key) => [Buffer.from(key.body, 'base64').toString('base64'), key]));
  if (keys.size > maxKeys) throw new AuthorityError('invalid', `a user has at most ${maxKeys} SSH keys`);
  return Promise.all(
    [...keys].map(async ([body, key], index) => {
      const line = formatSshPublicKey({ ...key, body });
      const problem =
        line.length > MAX_LINE_LENGTH
          ? `it is longer than ${MAX_LINE_LENGTH} characters; shorten its comment, or use a smaller key`
          : await keyProblem(key.type, body);
      if (problem === undefined) return line;
      throw new AuthorityError('invalid', `invalid SSH key ${index + 1} (${key.type}): ${problem}`);
    }),
  );
}

async function keyProblem(type: string, body: string): Promise<string | undefined> {
  if (parseSecurityKey(Buffer.from(body, 'base64')) !== undefined) return undefined;
  const damaged = 'it is truncated or damaged; copy the whole key';
  const key = await parse(`${type} ${body}`);
  if (key === undefined) return damaged;
  try {
    const { modulusLength = MIN_RSA_BITS } = createPublicKey(key.getPublicPEM()).asymmetricKeyDetails ?? {};
    return modulusLength < MIN_RSA_BITS ? `an RSA key has at least ${MIN_RSA_BITS} bits` : undefined;
  } catch {
    return damaged;
  }
}

/** Whether the holder of the key has signed a login. @param body The key in base64. */
export async function isSignedBy(body: string, { signed, signature }: SshProof): Promise<boolean> {
  const blob = Buffer.from(body, 'base64');
  const securityKey = parseSecurityKey(blob);
  if (securityKey !== undefined) return verifySecurityKey(securityKey, signed, signature) && signed.includes(blob);
  const key = await parse(`${blob.toString('latin1', 4, 4 + blob.readUInt32BE())} ${body}`);
  const hash = key?.type !== 'ssh-rsa' ? undefined : signed.includes('rsa-sha2-256') ? 'sha256' : 'sha512';
  // An Error for a signature that is none, whatever its type says.
  const isValid: unknown = key?.verify(signed, signature, hash);
  // The request names the key, too, so that the signature is for a login and for nothing else.
  return isValid === true && signed.includes(blob);
}

async function parse(line: string): Promise<ParsedKey | undefined> {
  // Most registries never see one.
  const { utils } = (await import('ssh2')).default;
  const key = utils.parseKey(line);
  return key instanceof Error ? undefined : key;
}
