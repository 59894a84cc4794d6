import type { Policy } from '@xylem/policy';

/** The JWS `typ` header of each kind of statement, which prevents one kind from being accepted as another. */
export const STATEMENT_TYPE = {
  membership: 'xylem-membership+jwt',
  placement: 'xylem-placement+jwt',
  addresses: 'xylem-addresses+jwt',
  siteProxies: 'xylem-site-proxies+jwt',
  access: 'xylem-access+jwt',
  policy: 'xylem-leaf-policy+jwt',
  revocations: 'xylem-revocations+jwt',
  session: 'xylem-session+jwt',
  mfa: 'xylem-mfa+jwt',
  upgrade: 'xylem-upgrade+jwt',
} as const;

export type StatementKind = keyof typeof STATEMENT_TYPE;

/**
 * Maximum lifetime of a leaf policy. It bounds how long a root proxy can withhold a change from an agent that has no
 * other tunnel.
 */
export const MAX_POLICY_LIFETIME_MS = 15 * 60_000;
export const MAX_SESSION_LIFETIME_MS = 15 * 60_000;
/** Maximum lifetime of access tokens and membership statements, equal to that of a certificate. */
export const MAX_ACCESS_LIFETIME_MS = 30 * 24 * 3_600_000;
/**
 * Allowed clock skew between signer and verifier, applied to both ends of a statement's validity. Edge devices often
 * have inaccurate clocks; larger skew is reported as an error. Replays within this window are detected separately.
 */
export const CLOCK_TOLERANCE_MS = 60_000;
/** How long a dial signature is valid. Verifiers also allow CLOCK_TOLERANCE_MS of skew in each direction. */
export const DIAL_SIGNATURE_TTL_MS = 30_000;
/** Maximum length of a statement, chosen to fit in one 128 KiB control message. */
export const MAX_STATEMENT_CHARACTERS = 120 * 1_024;

/** A registry's attestation of the root proxy member list, which agents verify. */
export interface MembershipStatement {
  readonly revision: bigint;
  /** SHA-256 of the canonical member list (docs/reference/protocol.md), in lower-case hex. */
  readonly sha256: string;
}

/**
 * Limits each agent to a subset of the root proxies. This is not part of the membership statement, because older agents
 * reject unknown claims there.
 */
export interface PlacementStatement {
  /** Revision of the member list to which it applies. */
  readonly revision: bigint;
  readonly tunnels: number;
  /** The zone of each root proxy, in the order of their IDs. */
  readonly zones: readonly number[];
}

/** The root proxies that are bound to one leaf cluster, and the host:port at which its agents reach each of them. */
export interface SiteProxiesStatement {
  readonly site: string;
  readonly revision: bigint;
  readonly proxies: readonly {
    readonly id: string;
    readonly incarnation: bigint;
    readonly state: 'ready' | 'draining';
    readonly address: string;
  }[];
}

/**
 * The public addresses (host:port) of a deployment. Agents switch from an `earlier` address as soon as a `current`
 * address works.
 */
export interface AddressStatement {
  readonly revision: number;
  readonly current: readonly string[];
  readonly earlier: readonly string[];
}

/** How a leaf policy is encoded. `legacy` has no rules, and is for agents that lack the capability `rule-requirements`. */
export type LeafPolicyForm = 'current' | 'legacy';

/** The policy and revocations that the agents of one leaf cluster enforce. */
export interface LeafPolicy {
  readonly leaf: string;
  /** Store revision. Higher is newer. */
  readonly revision: bigint;
  readonly policyVersion: number;
  /** The subset of the policy for this leaf cluster, with all group memberships merged in. */
  readonly policy: Policy;
  /**
   * Revocation times in Unix milliseconds, keyed by `proxy/p1`, `user/alice`, `login/<id>` or `root/<fingerprint>`.
   * Credentials issued before that time are invalid.
   */
  readonly revoked: ReadonlyMap<string, number>;
}

/**
 * The revocations of all leaf policies as of a store revision. The list supplements an older leaf policy but does not
 * extend that policy's validity.
 */
export type RevocationList = Pick<LeafPolicy, 'revision' | 'revoked'>;

/**
 * A bearer token for tools that cannot present a client certificate. It carries identity but no permissions: groups are
 * looked up in the registry's records for each decision.
 */
export interface AccessToken {
  readonly user: string;
  readonly domain: string;
  /** Login ID, used for revocation and in the audit log. */
  readonly login: string;
  /**
   * Set if the token was issued for a public-key login at the SSH gateway. Such a token is trusted less, because the
   * root proxy sees the user's SSH signature and could replay it.
   */
  readonly by?: 'ssh-key' | undefined;
}

/**
 * Authorizes a root proxy to sign dials on behalf of a connected user who cannot sign. The root proxy uses its own key.
 */
export interface SessionStatement {
  readonly user: string;
  readonly proxy: string;
  /** Login ID of the access token that the user presented. */
  readonly login: string;
  /** Issue time of that access token, in Unix milliseconds. */
  readonly loginAtMs: number;
  /** The root proxy's P-256 signing key, as SubjectPublicKeyInfo in DER. */
  readonly key: Buffer;
  /** Restricts the session to one target that the user has published, such as `web.berlin:80`. */
  readonly only?: string | undefined;
}

/** States when one login last presented a second factor. */
export interface MfaStatement {
  readonly user: string;
  /** Login ID. */
  readonly login: string;
  /** Fingerprint of the key that signs the login's dials: that of the certificate, or of a root proxy's session. */
  readonly key: string;
  /** When the factor was presented, in Unix milliseconds. */
  readonly verifiedAtMs: number;
}

export interface VerifiedStatement<Content> {
  readonly kind: 'verified';
  readonly content: Content;
  /** Issue time in Unix milliseconds, by the signer's clock. */
  readonly issuedAtMs: number;
  /** Expiry time in Unix milliseconds, by the signer's clock. */
  readonly expiresAtMs: number;
  /** The revocation name of the root that signed it. Undefined if a registry signed with its own certificate's key. */
  readonly root: string | undefined;
}

/** A statement that failed verification. `detail` is one line and safe to log. */
export interface RefusedStatement {
  readonly kind: 'refused';
  readonly detail: string;
  /** The statement is authentic, but expired or not yet valid by this machine's clock. */
  readonly isUntimely?: true;
}

/** Lifetime of an upgrade order, which bounds how long a root proxy can delay the order. */
export const UPGRADE_ORDER_LIFETIME_MS = 5 * 60_000;
export const RECONNECT_TIMEOUT_LIMITS_MS = { min: 1_000, max: 3_600_000 } as const;

/** Lets one agent install one release file. */
export interface UpgradeOrderStatement {
  readonly leaf: string;
  readonly agent: string;
  /** A random value that the agent chose and accepts only once, which prevents replay. */
  readonly nonce: string;
  readonly version: string;
  readonly platform: string;
  /** SHA-256 of the compressed release file, in lowercase hexadecimal. */
  readonly sha256: string;
  /** Time allowed for the new version to connect before the agent rolls back. */
  readonly reconnectTimeoutMs: number;
}
