/** Decides which operations run while a rollback has not been accepted. `CallerChecker` decides for whom. */
import { CA_HANDOVERS_PATH, RENEW_PATH } from '@xylem/api';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { Operation } from './services.ts';

/** What an administrator needs to log in and to open a shell. */
const LOGIN_OR_SSH = /^\/v1\/(?:login(?:\/.*)?|logout|mfa|sealing|ssh(?:\/(?:logins|sign|recorded))?)$/;
/** These take credentials that belong to no user. */
const REFUSED_RELAYS: readonly string[] = [RegistryService.scim.path, RegistryService.openId.path];

/** @param isAccepting Whether the registry is rewriting the records, with which renewals would conflict. */
export function isServedDuringHold({ kind, caller, path }: Operation, isAccepting: boolean): boolean {
  if (kind === 'enrolment')
    return path === RENEW_PATH ? !isAccepting : path === CA_HANDOVERS_PATH || LOGIN_OR_SSH.test(path);
  if (caller === 'root-proxy') return !REFUSED_RELAYS.includes(path);
  // A change would be based on outdated records. The only stream is a backup.
  return (
    kind === 'stream' || path === AdminService.acceptRollback.path || (caller !== 'admin' && caller !== 'local-admin')
  );
}
