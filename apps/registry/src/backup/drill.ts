/**
 * Turns a backup into the records of a restore drill. A drill has a CA of its own, so it and the original deployment
 * reject each other's agents, logins, tokens and signed statements, whatever their release or address.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import {
  TRUST_KEY,
  WEB_CERTIFICATE_PREFIX,
  createInitialTrust,
  createRootCa,
  decodeTrust,
  encodeRecord,
} from '@xylem/pki';
import type { TrustRoot } from '@xylem/pki';
import { RETIRED_ROOTS_PREFIX } from '../certificates/ca/retired-roots.ts';
import { OPENID_KEYS_PREFIX } from '../store/records/openid-records.ts';
import { ADDRESSES_KEY } from '../store/records/public-address-record.ts';
import { ANNOUNCED_PREFIX, OUTBOX_PREFIX, RECEIVERS_PREFIX } from '../store/records/receiver-record.ts';
import { BackupError } from './archive.ts';
import type { Backup } from './archive.ts';
import { HOLD_KEY, ORIGINAL_KEY } from './original.ts';

/** The records with which a copy could pose as the original, or act in its name. */
const OMITTED_PREFIXES = [
  TRUST_KEY,
  RETIRED_ROOTS_PREFIX,
  WEB_CERTIFICATE_PREFIX,
  OPENID_KEYS_PREFIX,
  ADDRESSES_KEY,
  ORIGINAL_KEY,
  HOLD_KEY,
  RECEIVERS_PREFIX,
  ANNOUNCED_PREFIX,
  OUTBOX_PREFIX,
];

/** Rejects with a BackupError if the backup's CA key is unusable, which the drill itself would never notice. */
export async function isolateForDrill<Given extends Backup>(backup: Given): Promise<Given> {
  const original = decodeTrust(backup.records.find(({ key }) => key === TRUST_KEY)?.value ?? '');
  if (original?.roots.every(hasMatchingKey) !== true)
    throw new BackupError("the backup's CA key does not match its certificate; use another backup");
  const trust = { ...createInitialTrust(await createRootCa(backup.domain)), generation: original.generation };
  const kept = backup.records.filter(({ key }) => !OMITTED_PREFIXES.some((prefix) => key.startsWith(prefix)));
  return { ...backup, registries: undefined, records: [...kept, { key: TRUST_KEY, value: encodeRecord(trust) }] };
}

function hasMatchingKey({ pem, key }: TrustRoot): boolean {
  try {
    return new X509Certificate(pem).checkPrivateKey(createPrivateKey(key));
  } catch {
    return false;
  }
}
