import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';

const CIPHER = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** Maximum plaintext size, which exceeds what browsers store in a cookie. */
const MAX_BYTES = 8_192;

/**
 * Encrypts and authenticates cookie values with AES-256-GCM. A value can be decrypted only for its original purpose.
 */
export class CookieCipher {
  readonly #key: Uint8Array;

  /** @param key 32 bytes. */
  constructor(key: Uint8Array) {
    this.#key = key;
  }

  /** Compresses and encrypts text as base64url. Compression matters because browsers drop cookies over 4 KB. */
  encrypt(text: string, purpose: string): string {
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#key, nonce).setAAD(Buffer.from(purpose));
    const ciphertext = Buffer.concat([cipher.update(deflateRawSync(text)), cipher.final()]);
    return Buffer.concat([nonce, cipher.getAuthTag(), ciphertext]).toString('base64url');
  }

  /** Decrypts a value. Returns undefined if it was altered, or encrypted with another key or purpose. */
  decrypt(sealed: string, purpose: string): string | undefined {
    const bytes = Buffer.from(sealed, 'base64url');
    // The decoder ignores stray characters, so compare the encoding to accept only one spelling of each value.
    if (bytes.length <= NONCE_BYTES + TAG_BYTES || bytes.toString('base64url') !== sealed) return undefined;
    const tagEnd = NONCE_BYTES + TAG_BYTES;
    const cipher = createDecipheriv(CIPHER, this.#key, bytes.subarray(0, NONCE_BYTES));
    cipher.setAAD(Buffer.from(purpose)).setAuthTag(bytes.subarray(NONCE_BYTES, tagEnd));
    try {
      const text = Buffer.concat([cipher.update(bytes.subarray(tagEnd)), cipher.final()]);
      return inflateRawSync(text, { maxOutputLength: MAX_BYTES }).toString('utf8');
    } catch {
      return undefined;
    }
  }
}
