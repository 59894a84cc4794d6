/** Writes the PKCS #12 file of a key that is a client certificate. */
import { randomInt } from 'node:crypto';
import { closeSync, openSync, rmSync } from 'node:fs';
import { hashPublicKey } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { writeFileDurably } from '@xylem/platform';

/** Easy to type on a phone: lower case only, and no characters that look alike. */
const PASSWORD_ALPHABET = 'abcdefghjkmnpqrstuvwxyz23456789';
const PASSWORD_LENGTH = 20;

interface CertificateFile {
  readonly publicKeyHash: string;
  /** Writes the file, and returns its password. */
  readonly write: (name: string, notAfter: Date) => Promise<string>;
}

/** Creates a private key, which leaves this process only in the file. Rejects with a CommandError. */
export async function prepareCertificateFile(path: string): Promise<CertificateFile> {
  // Find a problem with the path before the key is registered.
  try {
    closeSync(openSync(path, 'wx', 0o600));
    rmSync(path);
  } catch (error) {
    throw new CommandError(
      STATUS.failed,
      `cannot create ${path}: ${errorMessage(error)}; name a new file for --certificate, in a directory that you can write to`,
    );
  }
  const { generateClientKey } = await import('@xylem/pki/client-certificate');
  const key = await generateClientKey();
  const write: CertificateFile['write'] = async (name, notAfter) => {
    const password = Array.from(
      { length: PASSWORD_LENGTH },
      () => PASSWORD_ALPHABET[randomInt(PASSWORD_ALPHABET.length)],
    ).join('');
    writeFileDurably(path, await key.toPkcs12(name, notAfter, password), 0o600);
    return password;
  };
  return { publicKeyHash: hashPublicKey(key.publicKey), write };
}
