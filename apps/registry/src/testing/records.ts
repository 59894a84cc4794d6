import assert from 'node:assert/strict';
import type { RecordStore } from '@xylem/store';
import { STAMPS_PREFIX } from '../store/checkpoints.ts';
import { openRegistryStore } from '../store/registry-store.ts';

/** Returns every durable record in the store, by key, except the stamps, which every write changes. */
export async function readAllRecords(store: RecordStore): Promise<Map<string, string>> {
  const records = openRegistryStore(store, () => undefined);
  try {
    const all = await records.list('/xylem/authority/', (text) => text);
    return new Map(
      all.filter(({ key }) => !key.startsWith(STAMPS_PREFIX)).map(({ key, record = '' }) => [key, record]),
    );
  } finally {
    records.close();
  }
}

/** Writes records as they are, without leases. */
export async function writeRawRecords(store: RecordStore, values: ReadonlyMap<string, string>): Promise<void> {
  const records = openRegistryStore(store, () => undefined);
  const steps = [...values].map(([key, value]) => ({ type: 'put' as const, key, value, lease: 0n }));
  try {
    while (steps.length > 0) assert.ok(await records.commit({ compares: [], steps: steps.splice(0, 100) }));
  } finally {
    records.close();
  }
}
