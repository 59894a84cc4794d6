import { EVENT, OperatingError } from '@xylem/service';
import type { Log } from '@xylem/service';
import { STORE_FORMAT } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import { AUTHORITY_PREFIX, decodeIdentity, decodeTrust, encodeRecord, TRUST_KEY, compareUnchanged } from '@xylem/pki';
import type { TransactionStep } from '@xylem/pki';
import type { RegistryStore } from '../registry-store.ts';
import { backUpFormat1 } from './format-1-backup.ts';
import { addRevoked, isUnreadable, REGISTRY_IDENTITIES_PREFIX, retireFormat1 } from './format-1-records.ts';
import type { RecordConversion, StoredRecord } from './format-1-records.ts';
import { convertTrust, decodeFormat1Trust } from './format-1-trust.ts';
import { readStamp } from './stamp.ts';

export interface MigrationOptions {
  readonly store: RecordStore;
  readonly records: RegistryStore;
  /** The directory in which the pre-migration backup is written. */
  readonly dataDir: string;
  /** Release 0.1's `authority.dir`. The migration never writes to it. */
  readonly authorityDir: string;
  readonly log: Log;
}

/** All durable records, including old policy texts. */
const DURABLE_PREFIX = '/xylem/authority/';
/** etcd allows 128 operations per transaction by default. */
const BATCH = 64;
const MAX_ATTEMPTS = 20;

/**
 * Migrates a format 1 store, and rejects a store whose format is newer than this release. The migration is safe to
 * interrupt, to repeat, and to run on several registries concurrently. The steps are:
 *
 * 1. Validate and back up. Nothing is written before both succeed.
 * 2. Add fields that release 0.1 ignores, in batches.
 * 3. Put the CA keys into the CA record. This one write switches the format; no newer registry starts before it.
 * 4. Remove or convert the data that only 0.1 needs. This repeats at each start until the store has a format
 * stamp.
 *
 * Rejects with an OperatingError or a StoreDownError.
 */
export async function migrateStore(options: MigrationOptions): Promise<void> {
  const { store, records } = options;
  const stamp = await readStamp(records, store.name);
  const read = await records.read(TRUST_KEY, (text) => text);
  if (read.record === undefined) return;
  const old = decodeFormat1Trust(read.record);
  if (old === undefined) {
    if (stamp.record === undefined && decodeTrust(read.record) !== undefined) await convertAll(records, retireFormat1);
    return;
  }
  const trust = convertTrust(old, options.authorityDir);
  const backup = await validateAndBackUp(options);
  const revocations = await convertAll(records, addRevoked);
  const put = { type: 'put', key: TRUST_KEY, value: encodeRecord(trust), lease: 0n } as const;
  if (!(await records.commit({ compares: [compareUnchanged(read)], steps: [put] }))) return migrateStore(options);
  await convertAll(records, retireFormat1);
  options.log.info(EVENT.storeMigrated, { from: 1, to: STORE_FORMAT, backup, revocations });
}

async function validateAndBackUp({ store, records, dataDir, log }: MigrationOptions): Promise<string> {
  const all = await readAll(records, DURABLE_PREFIX);
  const unreadable = all.find(isUnreadable);
  if (unreadable !== undefined) {
    throw new OperatingError(
      `cannot migrate the store from format 1: invalid record at ${unreadable.key}; the store was not changed; ` +
        'repair the record with the previous release, or restore a backup',
    );
  }
  const backup = backUpFormat1(dataDir, store, all);
  log.info(EVENT.storeBackedUp, { format: 1, backup, records: all.length });
  for (const { key, value } of all) {
    const identity = key.startsWith(REGISTRY_IDENTITIES_PREFIX) ? decodeIdentity(value) : undefined;
    if (identity?.revoked === undefined) continue;
    log.warn(EVENT.storeMigrationWarning, {
      detail: `${identity.identity} was revoked, but its intermediate CA stays valid for up to 30 days`,
      remedy: 'replace the root: xylem ca rotate',
    });
  }
  return backup;
}

/** Applies a conversion until no record needs it, and returns the number of changes. */
async function convertAll(records: RegistryStore, convert: RecordConversion): Promise<number> {
  let converted = 0;
  for (let round = 0; round < MAX_ATTEMPTS; round += 1) {
    const changes = (await readAll(records, AUTHORITY_PREFIX)).flatMap((record) => {
      const step = convert(record);
      return step === undefined ? [] : [{ step, compare: { key: record.key, modRevision: record.modRevision } }];
    });
    if (changes.length === 0) return converted;
    while (changes.length > 0) {
      const batch = changes.splice(0, BATCH);
      const steps: TransactionStep[] = batch.map(({ step }) => step);
      if (await records.commit({ compares: batch.map(({ compare }) => compare), steps })) converted += batch.length;
    }
  }
  throw new OperatingError(
    'cannot migrate the store from format 1: its records keep changing; stop all registries of 0.1',
  );
}

async function readAll(records: RegistryStore, prefix: string): Promise<readonly StoredRecord[]> {
  const all = await records.list(prefix, (text) => text);
  return all.map(({ key, record = '', modRevision, lease }) => ({ key, value: record, modRevision, lease }));
}
