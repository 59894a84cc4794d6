/** Random secrets of which only a hash is stored. They are too long to guess, so a fast hash is sufficient. */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';

/** Returns a secret of 256 bits in base64url, and its hash. */
export function issueSecret(): { readonly secret: string; readonly hash: string } {
  const secret = randomBytes(32).toString('base64url');
  return { secret, hash: hashSecret(secret) };
}

/** Returns the SHA-256 of a secret in lower-case hex. */
export function hashSecret(secret: string): string {
  return createHash('sha256').update(secret).digest('hex');
}

/** Compares two hashes in constant time. */
export function isSameHash(a: string, b: string): boolean {
  const [left, right] = [Buffer.from(a), Buffer.from(b)];
  return left.length === right.length && timingSafeEqual(left, right);
}
