/**
 * The file in an identity directory that holds the login's signature, made with an SSH key. Locked nodes require this
 * signature.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeKeyFile } from '@xylem/pki';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';

const SIGNATURE_FILE = 'login.sig';

/** Throws a TextFileError if the file exists but cannot be read. */
export function readLoginSignature(directory: string): string | undefined {
  const path = join(directory, SIGNATURE_FILE);
  return isMissingFile(path) ? undefined : readTextFile(path);
}

/**
 * Saves or deletes the signature. Call this before storing the certificate, because other processes reload the
 * signature when the certificate changes.
 */
export function storeLoginSignature(directory: string, signature: string | undefined): void {
  if (signature === undefined) rmSync(join(directory, SIGNATURE_FILE), { force: true });
  else writeKeyFile(join(directory, SIGNATURE_FILE), signature);
}
