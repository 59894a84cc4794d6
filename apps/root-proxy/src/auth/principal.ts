import type { AuthenticatedUser } from './token-sessions.ts';

/** A user of the web UI or the SSH gateway whose access token has just been verified. */
export interface UserPrincipal extends AuthenticatedUser {
  readonly token: string;
  /** Client address as host:port. */
  readonly source: string;
  /** W3C trace context of the request. */
  readonly traceparent: string;
}
