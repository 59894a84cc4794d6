/**
 * The registry's key-value store. `RecordStore` offers etcd's model (revisions, transactions, leases and watches) with
 * two backends: an etcd cluster (`etcd/`), and an embedded store (`embedded/`) that persists an in-memory MVCC core
 * (`mvcc/`) to SQLite. This package also owns snapshots, restores and migration from the embedded store to etcd.
 */
export { restoreEmbeddedStore } from './embedded/restore.ts';
export { openEmbeddedStore } from './embedded/store.ts';
export type { EtcdTls } from './etcd/endpoints.ts';
export { restoreEtcdStore } from './etcd/restore.ts';
export { openEtcdStore, findUnauthenticatedEndpoints } from './etcd/store.ts';
export { checkStoreFormat, FORMAT_KEY, STORE_FORMAT, StoreFormatError } from './format.ts';
export type { RecordStore, StoreClient, StoreHealth, StoreMaintenance } from './record-store.ts';
export { RestoreRefusedError, revisionAfterRestore } from './restore.ts';
export { RangeCursor } from './range-cursor.ts';
export { readSnapshot } from './snapshot.ts';
export type { Snapshot, SnapshotRecord } from './snapshot.ts';
export { migrateEmbeddedStoreToEtcd } from './migrate-to-etcd.ts';
export { StoreFileDamagedError } from './embedded/file-check.ts';
