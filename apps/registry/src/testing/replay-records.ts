/** Complete records for `replay-cases.ts`, so that a case states only the fields that matter. */
import { generateKeyPairSync } from 'node:crypto';
import { MAX_CREDENTIAL_LIFETIME_MS, decodeIdentity, decodeRevocation, decodeToken } from '@xylem/pki';
import { decodeAccessRequest } from '../store/records/access-request-record.ts';
import { decodeRetiredRoot } from '../certificates/ca/retired-roots.ts';
import { decodeReturn } from '../certificates/identities/return-records.ts';
import { decodeFleetDevice, decodeFleetToken } from '../machines/fleet/records.ts';
import { decodeLabelRecord } from '../store/records/label-record.ts';
import { NO_ADDRESSES, decodeAddresses } from '../store/records/public-address-record.ts';
import { decodeFactors } from '../accounts/mfa/factor-record.ts';
import { decodeOpenIdClient } from '../store/records/openid-records.ts';
import { decodeReceiver } from '../store/records/receiver-record.ts';
import { decodePolicyRecord } from '../store/records/policy-record.ts';
import { decodeScimGroup, decodeScimToken, decodeScimUser } from '../accounts/scim/records.ts';
import { decodeRollback } from '../store/checkpoints.ts';
import { decodeUser } from '../store/records/user-record.ts';
import { decodeUserState } from '../store/records/user-state-record.ts';
import { decodeApiKey, decodeWorkloadRule } from '../store/records/workload-records.ts';

export const NOW_MS = 1_000_000;

const [createdAtMs, expiresAtMs, hash] = [10_000, 9_000_000, '0'.repeat(64)];
const created = { createdAtMs, createdBy: 'root' };
const changed = { createdAtMs, changedAtMs: createdAtMs };
const target = { leaf: 'berlin', node: 'web', port: 80 };
const lists = { groups: [], sshKeys: [], passkeys: [] };
const version = { version: 1, setBy: 'root', setAtMs: createdAtMs, text: hash.slice(32) };
const root = { pem: '', notAfterMs: expiresAtMs };
const fleet = { leaf: 'berlin', isShared: true, ephemeralMs: 0 };
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

export const WORKLOAD_RULE = {
  ...{ issuer: '', audience: '', claims: [{ claim: 'sub', patterns: ['*'] }], account: '', ttlSeconds: 0 },
  ...{ leaf: '', labels: [], jwks: '', ca: '' },
};

/** By the start of the key: the decoder, the field that repeats the rest of the key, and the other fields. */
export const RECORDS: Readonly<Record<string, readonly [decode: (text: string) => unknown, id: string, object]>> = {
  'users/': [decodeUser, 'name', { ...lists, ...changed, published: [], disabled: false, changedBy: 'root' }],
  'user-states/': [decodeUserState, 'name', { id: hash.slice(32), createdAtMs, revokedBeforeMs: 0, isRemoved: false }],
  'factors/': [decodeFactors, '', { recoveryCodes: [], failures: {} }],
  'revocations/': [decodeRevocation, 'identity', { reason: '' }],
  'identities/': [
    decodeIdentity,
    'identity',
    {
      ...{ generation: 1, key: 'k1', previousKey: '', issuedAtMs: createdAtMs, notAfterMs: 610_000, address: '' },
      ...{ root: 'ca1', trust: 1, latestExpiryMs: NOW_MS + MAX_CREDENTIAL_LIFETIME_MS },
    },
  ],
  'returns/': [decodeReturn, 'identity', { recordedKey: 'k1', renewedAtMs: createdAtMs }],
  'tokens/': [decodeToken, 'hash', { ...created, role: 'agent', leaf: '', name: '', expiresAtMs }],
  'fleet/tokens/': [
    decodeFleetToken,
    'hash',
    { ...fleet, maxUses: 3, uses: 0, expiresAtMs, createdBy: '', sources: [], labels: [], requiresApproval: false },
  ],
  'fleet/devices/': [
    decodeFleetDevice,
    'id',
    {
      ...{ ...fleet, token: 't1', key: '', state: 'pending', agent: '', hardware: [], address: '' },
      ...{ requestedAtMs: createdAtMs, isReflashed: false, replacementBy: '' },
    },
  ],
  'labels/': [decodeLabelRecord, 'leaf', { labels: [], nodes: [] }],
  'workload-rules/': [decodeWorkloadRule, 'name', { ...WORKLOAD_RULE, createdAtMs }],
  'api-keys/': [decodeApiKey, 'id', { ...created, hash, account: 'ci', accountId: '', expiresAtMs, lastUsedAtMs: 0 }],
  'openid-clients/': [decodeOpenIdClient, 'host', { createdAtMs }],
  'scim/tokens/': [decodeScimToken, 'name', { ...created, hash, lastUsedAtMs: 0 }],
  'scim/users/': [decodeScimUser, 'id', { ...changed, formerUsers: [] }],
  'scim/groups/': [decodeScimGroup, 'id', { ...changed, formerNames: [] }],
  'access-requests/': [
    decodeAccessRequest,
    'id',
    { ...target, user: 'bob', rule: 'r', reason: '', durationMs: 0, requestedAtMs: 0, untilMs: expiresAtMs },
  ],
  'receivers/': [
    decodeReceiver,
    'name',
    { ...created, url: 'https://chat.invalid', secret: '', format: 'slack', only: '', failure: '' },
  ],
  'retired-roots/': [
    decodeRetiredRoot,
    'fingerprint',
    { ...root, retiredAtMs: NOW_MS, successor: 'ca1', successorSince: 0 },
  ],
  addresses: [decodeAddresses, '', NO_ADDRESSES],
  policy: [decodePolicyRecord, '', { ...version, history: [] }],
  rollback: [decodeRollback, '', { isFromRootProxy: false, repeatsRevisions: false }],
};

/** The defaults of nested objects, by the field that holds one such object or a list of them. */
export const PARTS: Readonly<Record<string, object>> = {
  password: { salt: 'salt', hash: 'hash', N: 1_024, r: 8, p: 1 },
  external: { issuer: 'idp', subject: 'sub', groups: [], untilMs: expiresAtMs },
  invitation: { hash, expiresAtMs },
  passkeys: { publicKey: 'key', counter: 0, addedAtMs: createdAtMs },
  published: { ...target, sinceMs: createdAtMs },
  keys: { hash, sinceMs: createdAtMs, expiresAtMs },
  totp: { secret: 'A'.repeat(32), lastStep: 0, addedAtMs: createdAtMs },
  lineage: { sinceMs: createdAtMs, isComplete: true, key: 'k1', cutAtMs: 0, isUnattended: false },
  requests: { key: 'k2', address: '', requestedAtMs: 50_000, expiresAtMs },
  roots: { ...root, key: privateKey.export({ type: 'pkcs8', format: 'pem' }) },
  history: version,
  rules: { sites: ['*'], nodes: ['*'] },
  user: { ...lists, logins: [], disabled: false },
};
