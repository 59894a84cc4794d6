/** Decides what a join or a return means for the earlier certificates of a name. */
import { getLineage, startLineage, toCertificateTime } from '@xylem/pki';
import type {
  IdentityRecord,
  IssuanceDetails,
  Lineage,
  PresentedCertificate,
  RevocationRecord,
  TokenRecord,
} from '@xylem/pki';
import type { ReturnRequest } from './return-records.ts';

export type RenewedCertificate = PresentedCertificate & {
  readonly isFormat1?: boolean;
  readonly isFromRetiredRoot?: boolean;
};

export interface Succession {
  readonly buildLineage: (issued: IssuanceDetails) => Lineage;
  /** If set, all earlier certificates are revoked. The newest of them was issued at `issuedAtMs`. */
  readonly cut?: { readonly reason: string; readonly issuedAtMs: number };
}

/** Builds the revocation of all certificates issued before `issuedAtMs`, for a `Succession` that has `cut` set. */
export function buildCutRevocation(
  identity: string,
  issuedAtMs: number,
  reason: string,
  lineage: Lineage | undefined,
): RevocationRecord {
  const beforeMs = toCertificateTime(issuedAtMs);
  return { identity, beforeMs, reason, ...(lineage?.cutAtMs === beforeMs && { lastingBeforeMs: lineage.sinceMs }) };
}

/**
 * @param heldKey A key for which the joining machine has proved possession. If it is the identity's newest key, the
 * same machine is rejoining and nothing is revoked.
 */
export function decideJoinSuccession(
  token: TokenRecord,
  record: IdentityRecord | undefined,
  heldKey: string | undefined,
): Succession {
  const holder = record?.revoked === undefined ? record : undefined;
  const isUnattended = token.unattendedReturn ?? (token.name !== '' && holder?.lineage?.isUnattended === true);
  if (holder !== undefined && heldKey === holder.key)
    return { buildLineage: () => ({ ...getLineage(holder), isUnattended }) };
  const isReplacement = holder !== undefined && token.role === 'agent' && token.name !== '';
  return {
    buildLineage: (issued) => startLineage(issued, isUnattended),
    ...(isReplacement && { cut: { reason: 'another machine joined under this name', issuedAtMs: holder.issuedAtMs } }),
  };
}

/** Describes a certificate that is not the newest, or returns undefined if it must not be offered for approval. */
export function describeSuperseded(
  { key, issuedAtMs, isFormat1, isFromRetiredRoot }: RenewedCertificate,
  record: IdentityRecord,
): ReturnRequest['superseded'] {
  const lineage = getLineage(record);
  if (isFormat1 === true || issuedAtMs < lineage.sinceMs) return undefined;
  // A known key needs no date, which helps if the newest certificate was issued while the registry's clock was behind.
  if (key === lineage.key) return { issuedAtMs, isVerified: true };
  if (issuedAtMs > record.issuedAtMs) return undefined;
  // Do not trust the date of a certificate from a retired root, because anyone who kept that root's key could forge it.
  return { issuedAtMs, isVerified: lineage.isComplete && isFromRetiredRoot !== true };
}

/** @param displaces Whether to revoke the certificate of the newest key, whose holder may still be connected. */
export function decideReturnSuccession(
  record: IdentityRecord,
  key: string,
  revokedBeforeMs: number,
  displaces: boolean,
): Succession {
  const before = getLineage(record);
  // The new revocation overwrites the stored revocation, so preserve the stored cutoff in the lineage.
  const lineage = { ...before, key, sinceMs: Math.max(before.sinceMs, revokedBeforeMs) };
  if (!displaces) return { buildLineage: () => lineage };
  const cut = { reason: 'an administrator approved the return of an earlier key', issuedAtMs: record.issuedAtMs };
  return { buildLineage: ({ issuedAtMs }) => ({ ...lineage, cutAtMs: toCertificateTime(issuedAtMs) }), cut };
}
