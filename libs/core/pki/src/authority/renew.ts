import { BACKDATE_MS } from '../certificates/verified-certificate.ts';
import { rejectEnrolment } from './join.ts';
import type { CertificateGrant, IssuanceDetails, EnrolmentRejection } from './join.ts';
import { getLineage, interruptLineage } from './lineage.ts';
import { identityKey, inventoryKey } from './store-keys.ts';
import { compareUnchanged, encodeRecord } from './records.ts';
import type { TransactionPlan, VersionedRecord } from './records.ts';
import { MAX_CREDENTIAL_LIFETIME_MS, getLatestExpiry, putRevocation } from './retention.ts';
import type { IdentityRecord, RevocationRecord } from './types.ts';

export interface CertificateRenewalRequest {
  readonly identity: string;
  /** Key fingerprint and validity of the presented certificate, which is authentic but may have expired. */
  readonly presented: { readonly key: string; readonly issuedAtMs: number; readonly notAfterMs: number };
  /** Set if the intermediate CA of format 1 signed the certificate. It is then accepted only if its key is the one on record. */
  readonly isFormat1?: boolean;
  /** Set if a retired root signed the certificate. It is then accepted only if its key is the one on record. */
  readonly isFromRetiredRoot?: boolean;
  /** Fingerprint of the key to certify. */
  readonly key: string;
  /** The generation that the client reports for its certificate. Used only after a restore from backup. */
  readonly generation: number;
}

/** Upper bound on the generation that a client may report. */
const MAX_CLAIMED_GENERATION = 2 ** 40;
/**
 * If an agent joined with an ID token, its identity record holds this prefix and the token's owner in place of a key
 * fingerprint. No certificate matches such a record.
 */
export const WORKLOAD_KEY_PREFIX = 'workload:';

/**
 * Returns the command that creates a join token for an identity such as `proxy/p1`, even a revoked identity.
 *
 * @param site The site that a site proxy serves.
 */
export function formatTokenCommand(identity: string, site?: string): string {
  const [kind = '', first = '', , last = ''] = identity.split('/');
  return kind === 'leaf'
    ? `xylem tokens add --site ${first} --name ${last}`
    : `xylem tokens add --role ${kind}${site === undefined ? '' : ` --site ${site}`} --name ${first}`;
}

/**
 * Decides whether a certificate may be renewed. Renewal is allowed for the key in the identity's record, and for a
 * newer key, which a client may hold after the store is restored from a backup. An older key is rejected as `replaced`,
 * without affecting the newer key. `absent` means that the renewal was rejected only because the certificate expired
 * too long ago.
 *
 * @param gracePeriodMs How long after expiry a certificate can still be renewed.
 */
export function decideRenewal(
  request: CertificateRenewalRequest,
  identity: VersionedRecord<IdentityRecord>,
  revocation: RevocationRecord | undefined,
  nowMs: number,
  gracePeriodMs: number,
): CertificateGrant | EnrolmentRejection {
  const { record } = identity;
  const { presented } = request;
  const rejoin = `create a token for this name (${formatTokenCommand(request.identity, record?.site)}) and join again`;
  const isCovered = presented.issuedAtMs < getRevocationCutoff(record, revocation);
  if (record?.revoked !== undefined || (isCovered && revocation?.beforeMs !== record?.lineage?.sinceMs)) {
    return rejectEnrolment('revoked', 'the identity was revoked by an administrator', rejoin);
  }
  if (isCovered)
    return rejectEnrolment(
      'replaced',
      'another machine has joined under this name, and has a newer certificate',
      `if this machine was replaced, run xylem uninstall on it; to keep this machine and disconnect the other one, ${rejoin}`,
    );
  if (record?.key.startsWith(WORKLOAD_KEY_PREFIX) === true) {
    const detail = 'this agent joined with an ID token, so its certificate cannot be renewed';
    return rejectEnrolment('invalid', detail, 'set identity.idTokenFile, so that the agent can present a new ID token');
  }
  if (request.key === presented.key) {
    return rejectEnrolment('invalid', 'the renewal request reuses the key of the current certificate', 'use a new key');
  }
  const absent = rejectEnrolment('absent', 'the certificate expired too long ago to be renewed', rejoin);
  if (record !== undefined && presented.key === record.previousKey && request.key === record.key) {
    return nowMs > record.notAfterMs + gracePeriodMs ? absent : granted(request, record.generation, true);
  }
  if (request.isFormat1 === true && presented.key !== record?.key) {
    return rejectEnrolment(
      'replaced',
      'the certificate has an outdated format, and is not the latest one issued to this identity',
      rejoin,
    );
  }
  // Whoever has a retired key can sign any certificate, so both the key and the expiry must agree with the record.
  const isOnRecord = presented.key === record?.key && presented.notAfterMs <= getLatestExpiry(record);
  if (request.isFromRetiredRoot === true && !isOnRecord) {
    const detail = 'the certificate is from a retired root CA, and is not the latest one on record for this identity';
    return rejectEnrolment('replaced', detail, rejoin);
  }
  // A date in the future comes from a wrong clock, and does not show that the key is newer.
  const isLater =
    presented.issuedAtMs > (record?.issuedAtMs ?? -Infinity) && presented.issuedAtMs <= nowMs + BACKDATE_MS;
  const isNewest = presented.key === record?.key || isLater;
  if (!isNewest) {
    const detail = 'another machine has a newer certificate of this identity';
    return rejectEnrolment('replaced', detail, `stop one of the two machines; to keep using this machine, ${rejoin}`);
  }
  if (nowMs > presented.notAfterMs + gracePeriodMs) return absent;
  if (presented.key === record?.key) return granted(request, record.generation + 1, false);
  const known = Math.max(record?.generation ?? 0, Math.min(request.generation, MAX_CLAIMED_GENERATION));
  return granted(request, known + 1, false);
}

/**
 * Returns the issue time before which certificates are permanently revoked. The revocation written when a
 * machine is readmitted does not count, because it only closes connections.
 */
export function getRevocationCutoff(
  record: IdentityRecord | undefined,
  revocation: RevocationRecord | undefined,
): number {
  if (revocation === undefined || revocation.beforeMs === record?.lineage?.cutAtMs) return 0;
  return revocation.lastingBeforeMs ?? revocation.beforeMs;
}

export function planRenewal(
  grant: CertificateGrant,
  identity: VersionedRecord<IdentityRecord>,
  presentedKey: string,
  issued: IssuanceDetails,
): TransactionPlan {
  // If the identity's record was lost, assume that its earlier certificates have the maximum lifetime.
  const unrecordedMs = presentedKey === '' ? 0 : issued.issuedAtMs + MAX_CREDENTIAL_LIFETIME_MS;
  const earlierMs = identity.record === undefined ? unrecordedMs : getLatestExpiry(identity.record);
  const before = presentedKey === '' ? undefined : identity.record;
  const isOnRecord = presentedKey === before?.key || grant.repeat;
  const record: IdentityRecord = {
    identity: grant.identity,
    generation: grant.generation,
    previousKey: presentedKey,
    revoked: undefined,
    ...(identity.record?.site !== undefined && { site: identity.record.site }),
    ...(before && { lineage: isOnRecord ? getLineage(before) : interruptLineage(before) }),
    ...issued,
    latestExpiryMs: Math.max(issued.notAfterMs, earlierMs),
  };
  return {
    compares: [compareUnchanged(identity)],
    steps: [{ type: 'put', key: identity.key, value: encodeRecord(record), lease: 0n }],
  };
}

/**
 * Builds the transaction that revokes an identity, whether or not it has joined. Its certificates become invalid and
 * cannot be renewed, and a revoked agent is removed from the inventory. The identity can rejoin with a token bound to
 * its name.
 *
 * @param retentionMs The minimum time to keep the revocation, even if all recorded certificates expire sooner.
 */
export function planRevocation(
  name: string,
  identity: VersionedRecord<IdentityRecord>,
  reason: string,
  nowMs: number,
  retentionMs: number,
  code?: string,
): TransactionPlan {
  const record = identity.record ?? createUnknownIdentity(name, nowMs);
  // Cover the newest certificate even if the replica that issued it had a fast clock or a longer configured lifetime.
  const beforeMs = Math.max(nowMs, record.key === '' ? 0 : record.issuedAtMs + 1);
  // For a user, assume the maximum lifetime: the record omits SSH key logins and a service account's concurrent logins.
  const issuedUntilMs = name.startsWith('user/') ? beforeMs + MAX_CREDENTIAL_LIFETIME_MS : getLatestExpiry(record);
  const revocation: RevocationRecord = { identity: name, beforeMs, reason };
  const revoked: IdentityRecord = { ...record, revoked: { atMs: nowMs, reason, ...(code !== undefined && { code }) } };
  return {
    compares: [compareUnchanged(identity)],
    steps: [
      { type: 'put', key: identityKey(name), value: encodeRecord(revoked), lease: 0n },
      putRevocation(revocation, nowMs, Math.max(issuedUntilMs, nowMs + retentionMs)),
      { type: 'delete', key: inventoryKey(name) },
    ],
  };
}

/** Returns a record with generation 0 for an identity that has no known certificate. */
export function createUnknownIdentity(identity: string, nowMs: number): IdentityRecord {
  const none = { key: '', previousKey: '', root: '', trust: 0, address: '', revoked: undefined };
  return { identity, generation: 0, issuedAtMs: nowMs, notAfterMs: nowMs, ...none };
}

function granted(request: CertificateRenewalRequest, generation: number, repeat: boolean): CertificateGrant {
  return { kind: 'granted', identity: request.identity, generation, repeat };
}
