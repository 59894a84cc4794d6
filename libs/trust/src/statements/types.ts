import type { Policy } from '../policy/types.ts';

/** JWS header `typ` of each kind of statement: a statement of one kind is never taken for another. */
export const STATEMENT_TYPE = {
  membership: 'xylem-membership+jwt',
  access: 'xylem-access+jwt',
  policy: 'xylem-leaf-policy+jwt',
  session: 'xylem-session+jwt',
} as const;

export type StatementKind = keyof typeof STATEMENT_TYPE;

/** A leaf policy lives this long at most, whatever its signer says: so long may a root proxy keep a change back from an agent with no other tunnel. */
export const MAX_POLICY_LIFETIME_MS = 15 * 60_000;
/** The same for sessions. */
export const MAX_SESSION_LIFETIME_MS = 15 * 60_000;
/** The same for access tokens and membership: as long as a certificate may live. */
export const MAX_ACCESS_LIFETIME_MS = 30 * 24 * 3_600_000;
/**
 * How far the clocks of signer and verifier may be apart: every statement counts this much earlier and longer. Devices at the edge
 * have no better clocks; one that is further off is told so. Replays within that time are found by other means.
 */
export const CLOCK_TOLERANCE_MS = 60_000;
/** Longest statement that is made or read, in characters: it fits into one control message of 128 KiB. */
export const MAX_STATEMENT_CHARACTERS = 120 * 1_024;

/** What a registry tells agents about membership. */
export interface MembershipStatement {
  readonly revision: bigint;
  /** Of the member list in its canonical form (docs/reference/protocol.md), lower-case hex. */
  readonly sha256: string;
}

/** What the agents of one leaf cluster decide by. */
export interface LeafPolicy {
  readonly leaf: string;
  /** Of the store: a greater one is newer. */
  readonly revision: bigint;
  readonly policyVersion: number;
  /** The part of the policy that concerns the leaf cluster, groups complete. */
  readonly policy: Policy;
  /**
   * By `proxy/p1`, `user/alice` or `login/<id>`: what was issued before that moment counts no longer, milliseconds since 1970.
   */
  readonly revoked: ReadonlyMap<string, number>;
}

/**
 * A login, for tools that cannot show a certificate. Says who somebody is and nothing of what they may do: groups are
 * those of the registry's records at the moment of each decision.
 */
export interface AccessToken {
  readonly user: string;
  readonly domain: string;
  /** Names the login, to revoke it and in audit lines. */
  readonly login: string;
  /** Set when the user has proven an SSH key to a root proxy, which may have kept the proof. */
  readonly by?: 'ssh-key' | undefined;
}

/** A user who is connected to a root proxy and cannot sign: the root proxy signs for the user's dials, with a key of its own. */
export interface Session {
  readonly user: string;
  readonly proxy: string;
  /** Of the access token that the user showed. */
  readonly login: string;
  /** When that was issued, milliseconds since 1970. */
  readonly loginAtMs: number;
  /** DER, SubjectPublicKeyInfo, P-256. */
  readonly key: Buffer;
  /** `web.berlin:80`: good for this dial alone, which the user has published. */
  readonly only?: string | undefined;
}

/** A statement that was verified. */
export interface VerifiedStatement<Content> {
  readonly kind: 'verified';
  readonly content: Content;
  /** Milliseconds since 1970, by the signer's clock. */
  readonly issuedAtMs: number;
  /** The same. */
  readonly expiresAtMs: number;
}

/** Why a statement says nothing. One line that is safe to log. */
export interface RefusedStatement {
  readonly kind: 'refused';
  readonly detail: string;
  /** It is authentic, but expired or not yet valid by this machine's clock. */
  readonly isUntimely?: true;
}
