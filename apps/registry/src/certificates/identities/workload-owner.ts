import { createHash } from 'node:crypto';
import { WORKLOAD_KEY_PREFIX } from '@xylem/pki';

/** Returns the value that is stored instead of a key fingerprint for an agent that joined with an ID token. */
export function formatWorkloadOwner(issuer: string, subject: string): string {
  const hash = createHash('sha256').update(JSON.stringify([issuer, subject]));
  return `${WORKLOAD_KEY_PREFIX}${hash.digest('hex')}`;
}
