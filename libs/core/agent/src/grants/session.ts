import { listGrantRequests } from '@xylem/policy';
import type { IssuedGrant } from './issuer.ts';

/** Returns the audit details that tie an event to the session in which it happened, and to that session's requests. */
export function describeSession({ session, grant, hostNodes }: IssuedGrant): Readonly<Record<string, string>> {
  const requests = listGrantRequests(grant).join(',');
  return {
    ...(session !== undefined && { session }),
    ...(requests !== '' && { requests }),
    ...(hostNodes !== undefined && { hostNodes }),
  };
}
