import { identityKey } from './store-keys.ts';
import { compareUnchanged, encodeRecord, findBoundSite } from './records.ts';
import type { TransactionPlan, VersionedRecord } from './records.ts';
import { getLatestExpiry } from './retention.ts';
import type { IdentityRecord, JoinRole, Lineage, TokenRecord } from './types.ts';

/** Error codes of the enrolment protocol (docs/reference/protocol.md, "Enrolment"). */
export type EnrolmentRejectionCode =
  | 'invalid'
  | 'token-refused'
  | 'token-mismatch'
  | 'revoked'
  | 'replaced'
  | 'absent'
  | 'name-taken';

/** A rejected certificate request. `detail` and `remedy` never echo unvalidated client input. */
export interface EnrolmentRejection {
  readonly kind: 'refused';
  readonly code: EnrolmentRejectionCode;
  readonly detail: string;
  /** Suggested fix, or empty if there is none. */
  readonly remedy: string;
}

/** A request to join with a token. Its names have already been validated. */
export interface TokenJoinRequest {
  readonly role: JoinRole;
  /** The agent's leaf cluster. Defaults to that of the token. */
  readonly leaf: string | undefined;
  readonly name: string;
  /** Fingerprint of the key to certify. */
  readonly key: string;
}

export interface CertificateGrant {
  readonly kind: 'granted';
  readonly identity: string;
  readonly generation: number;
  /** Whether this is a retry of a granted request, whose response may have been lost. */
  readonly repeat: boolean;
}

/** Describes the certificate issued for a grant. */
export interface IssuanceDetails {
  readonly key: string;
  readonly issuedAtMs: number;
  readonly notAfterMs: number;
  readonly root: string;
  /** Generation of the trust bundle sent with the certificate. */
  readonly trust: number;
  readonly followsHandovers?: true;
  /** Set when a machine joins, or is readmitted with an earlier key. An ordinary renewal keeps the stored lineage. */
  readonly lineage?: Lineage;
  /** Address of the requesting client. */
  readonly address: string;
}

/** Root proxy names that would collide with the registry's own `<name>.<domain>` server names. */
const RESERVED_PROXIES: ReadonlySet<string> = new Set(['enrol', 'registry', 'join']);
const TOKEN_REMEDY = 'create a new token: xylem tokens add';

/** Returns the identity that a join would create, or undefined if the request does not match the token. */
export function resolveJoinIdentity(token: TokenRecord, request: TokenJoinRequest): string | undefined {
  if (token.role !== request.role) return undefined;
  if (token.name !== '' && token.name !== request.name) return undefined;
  if (request.leaf !== undefined && request.leaf !== token.leaf) return undefined;
  return request.role === 'agent' ? `leaf/${token.leaf}/agent/${request.name}` : `${request.role}/${request.name}`;
}

/**
 * Decides whether a token authorizes a join request.
 *
 * @param token The stored token. Its record is absent if the hash is unknown.
 * @param identity The stored record of the identity that the join would create.
 */
export function decideJoin(
  request: TokenJoinRequest,
  token: VersionedRecord<TokenRecord>,
  identity: VersionedRecord<IdentityRecord> | undefined,
  nowMs: number,
): CertificateGrant | EnrolmentRejection {
  const { record: stored } = token;
  if (stored === undefined || nowMs >= stored.expiresAtMs) return tokenRefused();
  const name = resolveJoinIdentity(stored, request);
  // A used token presented with another key gets the generic error, which reveals nothing about the token.
  if (stored.used !== undefined && (stored.used.key !== request.key || stored.used.identity !== name))
    return tokenRefused();
  if (name === undefined || identity === undefined) {
    const detail = 'the token is for another role, site or name';
    const remedy =
      'if the token was created with --name, join with the same --name; xylem tokens ls shows what it is for';
    return rejectEnrolment('token-mismatch', detail, remedy);
  }
  if (request.role === 'proxy' && RESERVED_PROXIES.has(request.name)) {
    return rejectEnrolment(
      'invalid',
      'the root proxy names enrol, registry and join are reserved',
      'choose another name',
    );
  }
  const { record } = identity;
  if (stored.used !== undefined) return decideRetry(name, request, record);
  const isFree = record === undefined || (record.notAfterMs <= nowMs && record.revoked === undefined);
  if (!isFree && stored.name === '') {
    const scope = [request.role === 'agent' ? [] : '--role proxy', stored.leaf === '' ? [] : `--site ${stored.leaf}`]
      .flat()
      .join(' ');
    const remedy = `choose another name with --name, or create a token for this name: xylem tokens add --name ${request.name} ${scope}`;
    return rejectEnrolment('name-taken', `the name ${request.name} is in use or was revoked`, remedy);
  }
  return { kind: 'granted', identity: name, generation: (record?.generation ?? 0) + 1, repeat: false };
}

/** Builds the transaction that stores the new identity and marks the token as used. */
export function planJoin(
  grant: CertificateGrant,
  token: VersionedRecord<TokenRecord>,
  identity: VersionedRecord<IdentityRecord>,
  issued: IssuanceDetails,
): TransactionPlan {
  const { record } = token;
  if (record === undefined) throw new Error('assertion failed: join granted without a token');
  const used: TokenRecord = { ...record, used: { identity: grant.identity, key: issued.key } };
  const site = findBoundSite(record);
  const joined: IdentityRecord = {
    identity: grant.identity,
    generation: grant.generation,
    previousKey: '',
    revoked: undefined,
    ...(site !== undefined && { site }),
    ...issued,
    latestExpiryMs: Math.max(issued.notAfterMs, identity.record === undefined ? 0 : getLatestExpiry(identity.record)),
  };
  return {
    compares: [compareUnchanged(token), compareUnchanged(identity)],
    steps: [
      { type: 'put', key: token.key, value: encodeRecord(used), lease: token.lease },
      { type: 'put', key: identityKey(grant.identity), value: encodeRecord(joined), lease: 0n },
    ],
  };
}

/** Grants a retried join, unless the identity has since been renewed, replaced or revoked. */
function decideRetry(
  identity: string,
  request: TokenJoinRequest,
  record: IdentityRecord | undefined,
): CertificateGrant | EnrolmentRejection {
  if (record === undefined || record.key !== request.key || record.previousKey !== '' || record.revoked !== undefined)
    return tokenRefused();
  return { kind: 'granted', identity, generation: record.generation, repeat: true };
}

/** Returns the same error for unknown, used and expired tokens, so that guessing reveals nothing. */
function tokenRefused(): EnrolmentRejection {
  return rejectEnrolment('token-refused', 'the token is unknown, used or expired', TOKEN_REMEDY);
}

export function rejectEnrolment(code: EnrolmentRejectionCode, detail: string, remedy: string): EnrolmentRejection {
  return { kind: 'refused', code, detail, remedy };
}
