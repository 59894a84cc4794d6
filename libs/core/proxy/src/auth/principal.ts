/** Users who authenticate with an access token, and for whom the root proxy therefore signs dials. */
import { MAX_TIMER_MS } from '@xylem/base';
import type { SignedDialFields } from '@xylem/pki/statements';
import type { carry } from '@xylem/wire';

/** How long a connection may outlive its access token. */
const GRACE_MS = 30_000;

/** A user who presented a valid access token. */
export interface AuthenticatedUser {
  readonly kind: 'entered';
  readonly user: string;
  /** The user's immutable ID, or undefined if the login has none. */
  readonly userId: string | undefined;
  /** When the user was created, in Unix milliseconds, or 0 if it is not known. */
  readonly userCreatedAtMs: number;
  /** ID of the login that issued the token. */
  readonly login: string;
  /** Identifies the root CA that signed the token, by the name that the revocation list uses. */
  readonly tokenRoot: string | undefined;
  /** Issue time of the token in Unix milliseconds. */
  readonly issuedAtMs: number;
  /** Token expiry in Unix milliseconds. */
  readonly notAfterMs: number;
  /** When the sign-in to a web app ends, if that is later than `notAfterMs`. */
  readonly signedInUntilMs?: number | undefined;
  /** Signed identity assertion for a web app, or empty if no app is being accessed. */
  readonly assertion: string;
  /** Creates the credentials for one immediate dial. */
  readonly ask: (target: Omit<SignedDialFields, 'user'>) => carry.UserRequest;
  /**
   * Creates credentials for a later dial, after checking the token again. Resolves to a failure if that check fails.
   */
  readonly reauthorize: ReauthorizeDial;
  /**
   * Returns the time of the login's last second-factor verification in Unix milliseconds, or 0 if there was none. If
   * the cached time is older than `maxAgeMs`, fetches a new proof from a registry and attaches that proof to later
   * dials. Never rejects.
   */
  readonly lastMfaAt: (maxAgeMs: number) => Promise<number>;
}

/** @param wantsLatestMfa Whether to first fetch the login's latest second-factor verification from a registry. */
export type ReauthorizeDial = (
  target: Omit<SignedDialFields, 'user'>,
  wantsLatestMfa?: boolean,
) => Promise<carry.UserRequest | TokenAuthFailure>;

export interface TokenAuthFailure {
  readonly kind: 'refused';
  /**
   * `token` means that the token is invalid and the user must log in. `unavailable` means that no registry could
   * verify it.
   */
  readonly cause: 'token' | 'unavailable';
  /** Set if the token is genuine and unexpired. `deactivated` means that its user is disabled or was removed. */
  readonly reason?: 'revoked' | 'deactivated';
  readonly detail: string;
}

/** A user of the web UI or the SSH gateway whose access token has just been verified. */
export interface UserPrincipal extends AuthenticatedUser {
  readonly token: string;
  /** Client address as host:port. */
  readonly source: string;
  /** W3C trace context of the request. */
  readonly traceparent: string;
}

/**
 * Calls `end` once GRACE_MS has passed since `notAfterMs` (Unix milliseconds). Returns a function that cancels the
 * timer.
 */
export function scheduleLoginExpiry(notAfterMs: number, end: () => void): () => void {
  const timer = setTimeout(end, Math.min(Math.max(0, notAfterMs + GRACE_MS - Date.now()), MAX_TIMER_MS));
  return () => clearTimeout(timer);
}
