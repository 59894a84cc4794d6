import { openEmbeddedStore, openEtcdStore } from '@xylem/store';

/** etcd's limit of 128 operations and 1.5 MiB per transaction holds for the embedded store, too. */
const BATCH = 20;

/** Writes records straight into a store, which is much faster than adding thousands of them through a registry. */
export async function putRecords(
  location: { readonly dataDir: string } | { readonly endpoints: readonly string[] },
  records: readonly { readonly key: string; readonly value: string }[],
): Promise<void> {
  const store = 'dataDir' in location ? openEmbeddedStore(location) : openEtcdStore(location);
  const client = store.connect({
    watched: { start: '/', end: '0' },
    now: () => performance.now(),
    onNotification: () => undefined,
  });
  try {
    for (let start = 0; start < records.length; start += BATCH) {
      const success = records
        .slice(start, start + BATCH)
        .map((record) => ({ ...record, type: 'put', lease: 0n }) as const);
      const outcome = await client.run({ type: 'txn', compares: [], success, failure: [] }, 30_000);
      if (outcome.status !== 'done') throw new Error(`cannot write records: ${outcome.detail}`);
    }
  } finally {
    client.close();
    store.close();
  }
}
