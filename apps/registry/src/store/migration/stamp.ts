import { OperatingError } from '@xylem/service';
import { checkStoreFormat, FORMAT_KEY, STORE_FORMAT, StoreFormatError } from '@xylem/store';
import { compareUnchanged } from '@xylem/pki';
import type { VersionedRecord } from '@xylem/pki';
import type { RegistryStore } from '../registry-store.ts';

/**
 * Reads the store's format stamp, if it has one. Rejects with an OperatingError if this release cannot use the store.
 */
export async function readStamp(store: RegistryStore, storeName: string): Promise<VersionedRecord<number>> {
  const read = await store.read(FORMAT_KEY, (text) => text);
  try {
    return { ...read, record: checkStoreFormat(read.record, storeName) };
  } catch (error) {
    throw error instanceof StoreFormatError ? new OperatingError(error.message, { cause: error }) : error;
  }
}

/** Stamps the store with the current format. Call it once the store has a CA, so that an empty store stays empty. */
export async function writeStamp(store: RegistryStore, storeName: string): Promise<void> {
  const stamp = await readStamp(store, storeName);
  if (stamp.record === STORE_FORMAT) return;
  const put = { type: 'put', key: FORMAT_KEY, value: String(STORE_FORMAT), lease: 0n } as const;
  if (!(await store.commit({ compares: [compareUnchanged(stamp)], steps: [put] }))) await writeStamp(store, storeName);
}
