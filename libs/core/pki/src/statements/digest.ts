import { createHash } from 'node:crypto';

/**
 * Returns the digest of a member list that a membership statement signs: SHA-256 in lower-case hex.
 *
 * @param canonical The list's canonical text, from @xylem/discovery (specified in docs/reference/protocol.md).
 */
export function membershipDigest(canonical: string): string {
  return createHash('sha256').update(canonical, 'utf8').digest('hex');
}
