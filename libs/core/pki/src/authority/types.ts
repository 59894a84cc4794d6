import type { Labels } from '@xylem/policy/labels';

/** The roles that can join with a token. Users log in instead. */
export type JoinRole = 'agent' | 'proxy';

/** The stored record of a join token. The secret itself is never stored. */
export interface TokenRecord {
  /** SHA-256 of the secret, lower-case hex. */
  readonly hash: string;
  readonly role: JoinRole;
  /** The leaf cluster of an agent or a site proxy. Empty for other root proxies. */
  readonly leaf: string;
  /** The only agent or root proxy name that may use the token, or empty to allow any. */
  readonly name: string;
  /** Expiry time in Unix milliseconds. */
  readonly expiresAtMs: number;
  readonly createdBy: string;
  /** Allowed source addresses. If absent, the token works from any address. */
  readonly sources?: TokenSources;
  /** The trusted labels that the agent's leaf cluster receives when the agent joins. Absent if there are none. */
  readonly labels?: Labels;
  /** Creation time in Unix milliseconds. Stored only for tokens with labels; earlier releases omit it. */
  readonly createdAtMs?: number;
  /** Lets the agent renew with a superseded key without approval. See `Lineage.isUnattended`. */
  readonly unattendedReturn?: true;
  /** The identity of the agent that gets a new name with this token. */
  readonly renamedFrom?: string;
  /**
   * Set once the token is used. The record is kept until the token expires, so that the client can retry after a lost
   * response.
   */
  readonly used: TokenUse | undefined;
}

export interface TokenSources {
  /** One or more CIDR ranges. */
  readonly ranges: readonly string[];
  /**
   * Whether the address of a relaying root proxy also matches. Set for tokens of store format 1, whose registries saw
   * only that address.
   */
  readonly matchesRelay: boolean;
}

export interface TokenUse {
  readonly identity: string;
  /** Fingerprint of the key that the token was used with. */
  readonly key: string;
}

export interface IdentityRecord {
  /** The identity's SPIFFE path, such as `leaf/berlin/agent/a1`, `proxy/p1` or `user/alice`. */
  readonly identity: string;
  /** Incremented whenever a certificate is issued for a new key. */
  readonly generation: number;
  /** SHA-256 of the newest certificate's public key. This key may renew, even after the certificate expires. */
  readonly key: string;
  /** Fingerprint of the previous key, which may retry the last renewal. Empty after a join. */
  readonly previousKey: string;
  readonly issuedAtMs: number;
  readonly notAfterMs: number;
  /**
   * The latest expiry among the identity's certificates; an older certificate may outlast the newest. Absent if an
   * earlier release wrote the record. Read this field with `getLatestExpiry`.
   */
  readonly latestExpiryMs?: number;
  /** Fingerprint of the root that signed the newest certificate. */
  readonly root: string;
  /** Generation of the trust bundle sent with the newest certificate. */
  readonly trust: number;
  /** Set if the holder of the newest certificate supports CA hand-overs. Older registries drop this field on write. */
  readonly followsHandovers?: true;
  /** The leaf cluster to which a root proxy is bound. */
  readonly site?: string;
  /** Set by a restore that cannot tell whether `key` is still the newest. Cleared when a certificate is next issued. */
  readonly isKeyUnverified?: true;
  /** Read this field with `getLineage`, because older registries drop it when they rewrite the record. */
  readonly lineage?: Lineage;
  /** Client address that requested the newest certificate, or empty if unknown. */
  readonly address: string;
  /** Set by an administrator, cleared by joining again. */
  readonly revoked: IdentityRevocation | undefined;
}

/**
 * Records when the current machine acquired an identity's name. This distinguishes the machine's old keys from the keys
 * of machines that held the name before.
 */
export interface Lineage {
  /** Start of the lineage, in Unix milliseconds. Certificates issued earlier were revoked or deliberately replaced. */
  readonly sinceMs: number;
  /** False if another machine may have taken over the name after `sinceMs` without that takeover being recorded. */
  readonly isComplete: boolean;
  /**
   * Fingerprint of the key with which the machine joined or was last readmitted, or empty. A machine with a read-only
   * disk presents this key at every boot.
   */
  readonly key: string;
  /**
   * The `beforeMs` of the revocation written at the last readmission. That revocation only closes the connections that
   * use the identity's other keys, and does not prevent another readmission.
   */
  readonly cutAtMs: number;
  /**
   * Whether a machine with a superseded key is readmitted without approval, provided that no newer key is connected.
   */
  readonly isUnattended: boolean;
}

export interface IdentityRevocation {
  readonly atMs: number;
  readonly reason: string;
  /** Reason code of an automatic revocation, such as `ephemeral-offline`. Earlier releases never set it. */
  readonly code?: string;
}

/** Revokes the certificates issued to an identity before `beforeMs`. */
export interface RevocationRecord {
  /** The revoked identity, or a single user login (see `loginRevocationName`). */
  readonly identity: string;
  /** Cutoff in Unix milliseconds. */
  readonly beforeMs: number;
  readonly reason: string;
  /**
   * When the record expires. Absent in records from earlier releases, which derived the lifetime from their settings.
   */
  readonly untilMs?: number;
  /**
   * Set when a machine is readmitted: only certificates issued before this time are revoked permanently. It is stored
   * here because older registries drop the identity's `lineage`.
   */
  readonly lastingBeforeMs?: number | undefined;
}

/** The phase of a root CA rotation: none in progress, new root trusted, or new root signing. */
export type RotationPhase = 'steady' | 'trusted' | 'signing';

export interface TrustRoot {
  /** SHA-256 of the certificate's DER, lower-case hex. */
  readonly fingerprint: string;
  readonly pem: string;
  /** The root's private key, as PKCS #8 PEM. */
  readonly key: string;
  readonly notAfterMs: number;
  readonly state: 'next' | 'active' | 'previous';
}

/** The root CAs of the trust domain. */
export interface TrustRecord {
  readonly phase: RotationPhase;
  /** Incremented whenever the trusted roots or the active root change. */
  readonly generation: number;
  /** One root, or two during a rotation. Exactly one is active. */
  readonly roots: readonly TrustRoot[];
}
