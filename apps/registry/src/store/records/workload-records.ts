/** The stored records of workload rules, API keys and used ID tokens. */
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { UNUSABLE_HASH } from './user-record.ts';
import type { UserRecord } from './user-record.ts';
import { jsonDecoder } from '../collection.ts';

export const WORKLOAD_RULES_PREFIX = `${AUTHORITY_PREFIX}workload-rules/`;
export const API_KEYS_PREFIX = `${AUTHORITY_PREFIX}api-keys/`;
/**
 * For each used, unexpired ID token, maps the token's hash to the fingerprint of the key that was certified with the
 * token.
 */
export const USED_ID_TOKENS_PREFIX = `${AUTHORITY_PREFIX}used-id-tokens/`;

/** A service account is a user whose password is unusable and whose salt is this prefix and a random ID. */
export const SERVICE_ACCOUNT_SALT = 'service-account:';

/** The schema is strict, so that a rule with a restriction from a later release admits nobody here. */
const workloadRule = z.strictObject({
  name: z.string(),
  issuer: z.string(),
  audience: z.string(),
  claims: z.array(z.strictObject({ claim: z.string(), patterns: z.array(z.string()) })).min(1),
  /** Exactly one of `account` and `leaf` is not empty. */
  account: z.string(),
  ttlSeconds: z.int(),
  leaf: z.string(),
  labels: z.array(z.string()),
  jwks: z.string(),
  ca: z.string(),
  /** When the rule was first added. Replacing the rule does not change this time. */
  createdAtMs: z.int(),
});

const apiKey = z.strictObject({
  id: z.string(),
  /** SHA-256 of the key's secret, in lower-case hex. */
  hash: z.string().length(64),
  account: z.string(),
  /** The service account's ID. It keeps the key from working for a later account of the same name. */
  accountId: z.string(),
  createdAtMs: z.int(),
  createdBy: z.string(),
  expiresAtMs: z.int(),
  lastUsedAtMs: z.int(),
});

/** A workload rule. `WorkloadRule` in proto/xylem/admin/v1/workload.proto describes the fields. */
export type WorkloadRuleRecord = z.output<typeof workloadRule>;
export type ApiKeyRecord = z.output<typeof apiKey>;

export const decodeWorkloadRule = jsonDecoder(workloadRule);

export const decodeApiKey = jsonDecoder(apiKey);

/** Returns the ID of a service account, or undefined if the user is a person or does not exist. */
export function getServiceAccountId(record: UserRecord | undefined): string | undefined {
  const { salt = '', hash } = record?.password ?? {};
  return hash === UNUSABLE_HASH && salt.startsWith(SERVICE_ACCOUNT_SALT)
    ? salt.slice(SERVICE_ACCOUNT_SALT.length)
    : undefined;
}
