import type { TokenAuthFailure } from '@xylem/proxy/auth/principal';

/** Tells a browser why its login no longer works. Only the holder of a genuine token learns about the account. */
export function describeEndedSession({ reason }: TokenAuthFailure): string {
  if (reason === 'deactivated') return 'Your account is disabled or was removed. Ask an administrator.';
  return reason === 'revoked' ? 'You have been signed out. Sign in again.' : 'Your session has expired. Sign in again.';
}
