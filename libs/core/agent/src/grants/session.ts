import { listGrantRequests } from '@xylem/policy';
import type { IssuedGrant } from './issuer.ts';

/** Returns the audit details that tie an event to the session in which it happened, and to that session's requests. */
export function describeSession({ session, grant, hostNodes, request }: IssuedGrant): Readonly<Record<string, string>> {
  const requests = listGrantRequests(grant).join(',');
  return {
    ...(session !== undefined && { session }),
    ...(request.delegation && { delegate: request.delegation.name }),
    ...(requests !== '' && { requests }),
    ...(hostNodes !== undefined && { hostNodes }),
  };
}

const MAX_RECORDED_LOGIN = 256;

/** Returns the account for a recording's header, with the name of a delegated login, so that every reader shows both. */
export function formatRecordedLogin({ request: { delegation } }: IssuedGrant, login: string): string {
  const suffix = delegation === undefined ? '' : ` (delegate ${delegation.name})`;
  return login.slice(0, MAX_RECORDED_LOGIN - suffix.length) + suffix;
}
