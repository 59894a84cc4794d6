import { createCipheriv, randomBytes, scrypt } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import type { Secret } from '@xylem/pki';
import { BackupError, corruptBackupError } from './archive.ts';

/** What a backup is encrypted with: a passphrase, or public age keys. */
export type Protection = { readonly passphrase: Secret<string> } | { readonly recipients: readonly string[] };
/** What a backup is decrypted with: a passphrase, or private age keys. */
type BackupKey = { readonly passphrase: Secret<string> } | { readonly identities: readonly string[] };

/** Encrypted backups are age files (https://age-encryption.org/v1). */
const AGE_MAGIC = 'age-encryption.org/v1\n';
const SCRYPT_LABEL = 'age-encryption.org/v1/scrypt';
/** The scrypt work factor. This is age's default, which takes 256 MiB of memory and about a second. */
const WORK_FACTOR = 18;
const PIECE_BYTES = 64 * 1024;

export function isEncrypted(bytes: Buffer): boolean {
  return bytes.toString('latin1', 0, AGE_MAGIC.length) === AGE_MAGIC;
}

/** Whether an encrypted backup needs a passphrase, and not a private key. age allows no file to have both. */
export function needsPassphrase(bytes: Buffer): boolean {
  const start = `${AGE_MAGIC}-> scrypt `;
  return bytes.toString('latin1', 0, start.length) === start;
}

/** Encrypts a backup without blocking the event loop, because `xylem server` forwards traffic in the same process. */
export async function encryptBackup(plain: Buffer, protection: Protection): Promise<Buffer> {
  const { Encrypter, Stanza } = await import('age-encryption');
  const encrypter = new Encrypter();
  if ('recipients' in protection) for (const each of protection.recipients) encrypter.addRecipient(each.toLowerCase());
  else {
    // The library's own passphrase recipient runs scrypt synchronously in JavaScript.
    encrypter.addRecipient({
      async wrapFileKey(fileKey) {
        const salt = randomBytes(16);
        const key = await stretch(protection.passphrase, salt);
        const cipher = createCipheriv('chacha20-poly1305', key, Buffer.alloc(12));
        const body = Buffer.concat([cipher.update(fileKey), cipher.final(), cipher.getAuthTag()]);
        return [new Stanza(['scrypt', salt.toString('base64').replaceAll('=', ''), String(WORK_FACTOR)], body)];
      },
    });
  }
  return buffer(await encrypter.encrypt(ReadableStream.from(splitIntoChunks(plain))));
}

export async function isAgeIdentity(text: string): Promise<boolean> {
  const { identityToRecipient } = await import('age-encryption');
  return identityToRecipient(text).then(Boolean, () => false);
}

/** Decrypts a backup. Rejects with a BackupError if the key is wrong or the file is corrupt. */
export async function decryptBackup(bytes: Buffer, key: BackupKey, name: string): Promise<Uint8Array> {
  const { Decrypter } = await import('age-encryption');
  const decrypter = new Decrypter();
  if ('passphrase' in key) decrypter.addPassphrase(key.passphrase.reveal());
  else for (const identity of key.identities) decrypter.addIdentity(identity);
  try {
    return await decrypter.decrypt(bytes);
  } catch (error) {
    if (!errorMessage(error).includes('no identity matched')) throw corruptBackupError(name, 'decryption failed');
    const problem =
      'passphrase' in key
        ? 'wrong passphrase; use the passphrase that the backup was created with'
        : 'wrong identity; use the private key of a recipient that the backup was created for';
    throw new BackupError(`cannot decrypt ${name}: ${problem}`);
  }
}

function stretch(passphrase: Secret<string>, salt: Buffer): Promise<Buffer> {
  const cost = { N: 2 ** WORK_FACTOR, r: 8, p: 1, maxmem: 2 ** (WORK_FACTOR + 11) };
  const labelled = Buffer.concat([Buffer.from(SCRYPT_LABEL), salt]);
  return new Promise((resolve, reject) => {
    scrypt(passphrase.reveal(), labelled, 32, cost, (error, key) => (error === null ? resolve(key) : reject(error)));
  });
}

async function* splitIntoChunks(bytes: Buffer): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
    yield bytes.subarray(at, at + PIECE_BYTES);
    await nextTurn();
  }
}
