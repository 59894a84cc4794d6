import { isRecord, parseJson } from '@xylem/base';
import type { KeyValue } from '@xylem/store/types';
import {
  AUTHORITY_PREFIX,
  decodeIdentity,
  decodeRevocation,
  decodeToken,
  encodeRecord,
  IDENTITIES_PREFIX,
  POLICY_KEY,
  REVOCATIONS_PREFIX,
  TOKENS_PREFIX,
  USERS_PREFIX,
} from '@xylem/pki';
import type { TransactionStep } from '@xylem/pki';
import { decodePolicyRecord } from '../records/policy-record.ts';
import { decodeUser } from '../records/user-record.ts';

export type StoredRecord = Omit<KeyValue, 'createRevision'>;

/** Returns the change that a record needs, or undefined if it needs none. A conversion must be idempotent. */
export type RecordConversion = (record: StoredRecord) => TransactionStep | undefined;

export const REGISTRY_IDENTITIES_PREFIX = `${IDENTITIES_PREFIX}registry/`;
const INTERMEDIATES_PREFIX = `${AUTHORITY_PREFIX}intermediates/`;

/** Whether the record would be invalid for this release even after the migration. */
export function isUnreadable({ key, value }: StoredRecord): boolean {
  if (key === POLICY_KEY) return decodePolicyRecord(value) === undefined;
  if (key.startsWith(IDENTITIES_PREFIX)) return decodeIdentity(value) === undefined;
  if (key.startsWith(REVOCATIONS_PREFIX)) return decodeRevocation(value) === undefined;
  if (key.startsWith(USERS_PREFIX)) return decodeUser(value) === undefined;
  if (key.startsWith(TOKENS_PREFIX)) return !isRegistryToken(value) && decodeToken(value) === undefined;
  return false;
}

/** Copies `lock` to `revoked`. The record keeps `lock`, so it means the same in both formats. */
export const addRevoked: RecordConversion = ({ key, value, lease }) => {
  if (!key.startsWith(IDENTITIES_PREFIX)) return undefined;
  const revoked = decodeIdentity(value)?.revoked;
  const fields = parseFields(value);
  if (revoked === undefined || 'revoked' in fields) return undefined;
  return { type: 'put', key, value: JSON.stringify({ ...fields, revoked }), lease };
};

/**
 * Makes the changes that release 0.1 would misread: removes registry enrolment and re-encodes tokens that have source
 * ranges.
 */
export const retireFormat1: RecordConversion = ({ key, value, lease }) => {
  if (key.startsWith(INTERMEDIATES_PREFIX) || key.startsWith(REGISTRY_IDENTITIES_PREFIX))
    return { type: 'delete', key };
  if (!key.startsWith(TOKENS_PREFIX)) return undefined;
  if (isRegistryToken(value)) return { type: 'delete', key };
  const token = decodeToken(value);
  if (token?.sources === undefined || !('sources' in parseFields(value))) return undefined;
  return { type: 'put', key, value: encodeRecord(token), lease };
};

function isRegistryToken(value: string): boolean {
  const fields = parseFields(value);
  return 'role' in fields && fields.role === 'registry';
}

function parseFields(value: string): object {
  const parsed = parseJson(value);
  return isRecord(parsed) ? parsed : {};
}
