/** What an identity is for; users log in, the others join by token. */
export type JoinRole = 'agent' | 'proxy';

/** What is kept of a join token; the token itself is never kept. */
export interface TokenRecord {
  /** SHA-256 of the secret, lower-case hex. */
  readonly hash: string;
  readonly role: JoinRole;
  /** For agents; empty otherwise. */
  readonly leaf: string;
  /** Only this agent or root proxy; empty for any. */
  readonly name: string;
  /** Milliseconds since 1970. */
  readonly expiresAtMs: number;
  readonly createdBy: string;
  /** Absent: the token works from any address. */
  readonly sources?: TokenSources;
  /** Kept until the token would have expired, so that the one who used it may ask again for an answer that was lost. */
  readonly used: TokenUse | undefined;
}

export interface TokenSources {
  /** CIDR; at least one. */
  readonly ranges: readonly string[];
  /** The address of a relaying root proxy matches too. Set for format 1 tokens, whose registries saw no other address. */
  readonly matchesRelay: boolean;
}

export interface TokenUse {
  readonly identity: string;
  /** Fingerprint of the key that it was used with. */
  readonly key: string;
}

/** What is kept of an identity that has joined or logged in. */
export interface IdentityRecord {
  /** As in certificates: `leaf/berlin/agent/a1`, `proxy/p1`, `user/alice`. */
  readonly identity: string;
  /** Rises with each certificate for a new key. */
  readonly generation: number;
  /** SHA-256 of the newest certificate's public key: the one that renews, also after the certificate's end. */
  readonly key: string;
  /** The key before, until its renewal is known to have been heard of; empty after a join. */
  readonly previousKey: string;
  readonly issuedAtMs: number;
  readonly notAfterMs: number;
  /** Fingerprint of the root that the newest certificate leads to. */
  readonly root: string;
  /** Generation of the trust that came with it. */
  readonly trust: number;
  /** Where the newest certificate was asked for from; empty when that is not known. */
  readonly address: string;
  /** Set by an administrator, cleared by joining again. */
  readonly revoked: IdentityRevocation | undefined;
}

export interface IdentityRevocation {
  readonly atMs: number;
  readonly reason: string;
}

/** Certificates of the identity issued before `beforeMs` count no longer. */
export interface RevocationRecord {
  /** Or one login of a user, see `loginOf`. */
  readonly identity: string;
  /** Milliseconds since 1970. */
  readonly beforeMs: number;
  readonly reason: string;
}

/** Where the change to a new root stands; docs/OPERATIONS.md, "Rotating the root". */
export type RotationPhase = 'steady' | 'trusted' | 'signing';

export interface TrustRoot {
  /** SHA-256 of the certificate's DER, lower-case hex. */
  readonly fingerprint: string;
  readonly pem: string;
  /** PKCS #8 PEM: signs every certificate under this root. */
  readonly key: string;
  readonly notAfterMs: number;
  readonly state: 'next' | 'active' | 'previous';
}

/** The roots of the domain. */
export interface TrustRecord {
  readonly phase: RotationPhase;
  /** Rises with each change of what is trusted or signs. */
  readonly generation: number;
  /** One, or two during a rotation; exactly one is active. */
  readonly roots: readonly TrustRoot[];
}
