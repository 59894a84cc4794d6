import { createHash } from 'node:crypto';
import { WORKLOAD_KEY_PREFIX } from '@xylem/pki';

/** Returns what the identity record of an agent that joined with an ID token has in place of a key. */
export function formatWorkloadOwner(issuer: string, subject: string): string {
  const hash = createHash('sha256').update(JSON.stringify([issuer, subject]));
  return `${WORKLOAD_KEY_PREFIX}${hash.digest('hex')}`;
}
