import { existsSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import type { KeyValue, StoreOperation, StoreResult, TxnStep } from './types.ts';
import type { MvccState } from './mvcc/store.ts';
import { STORE_FILE_NAME, openStoreFile } from './embedded/file.ts';
import { BASE_KEY, MIGRATION_MARKER } from './etcd/base.ts';
import { parseEndpoints } from './etcd/endpoints.ts';
import { StoreRequests } from './etcd/requests.ts';
import type { EtcdOptions } from './etcd/store.ts';
import { putBase } from './etcd/restore.ts';

/** The registry's durable records. All others belong to root proxy sessions and are not migrated. */
const DURABLE_KEYS = { start: '/xylem/authority/', end: '/xylem/authority0' } as const;
const TIMEOUT_MS = 10_000;

/**
 * Migrates an embedded store to an empty etcd, then renames the store file. Does nothing if there is no file or etcd
 * already holds records. After a crash, the next call restarts the migration.
 */
export async function migrateEmbeddedStoreToEtcd(dataDir: string, { endpoints, tls }: EtcdOptions): Promise<void> {
  const file = join(dataDir, STORE_FILE_NAME);
  if (!existsSync(file)) return;
  const requests = new StoreRequests(parseEndpoints(endpoints), tls);
  try {
    if (!(await isFree(requests))) return;
    const { file: opened, state } = openStoreFile(dataDir);
    try {
      await copy(requests, state);
    } finally {
      opened.close();
    }
  } finally {
    requests.close();
  }
  renameSync(file, `${file}.moved`);
}

/** Reports whether etcd is empty or holds only an interrupted migration. */
async function isFree(requests: StoreRequests): Promise<boolean> {
  const { steps } = await runOrThrow(requests, txn({ type: 'get', key: BASE_KEY }), 'txn');
  if (steps[0] !== undefined) return steps[0].value === MIGRATION_MARKER;
  const any = { type: 'range', key: DURABLE_KEYS.start, end: DURABLE_KEYS.end, revision: 0n, limit: 1 } as const;
  return (await runOrThrow(requests, any, 'range')).kvs.length === 0;
}

async function copy(requests: StoreRequests, state: MvccState): Promise<void> {
  // Start above every revision that the embedded store can have issued, as that store itself does at startup.
  const base = [BigInt(Date.now()), state.revision].reduce((a, b) => (a > b ? a : b));
  const leases = new Map([[0n, 0n]]);
  await runOrThrow(requests, txn(putBase(MIGRATION_MARKER)), 'txn');
  for (const { key, value, lease: old } of state.keys.filter(isMigrated)) {
    let lease = leases.get(old);
    if (lease === undefined) {
      const seconds = state.leases.find(({ id }) => id === old)?.ttlSeconds ?? 0;
      ({ lease } = await runOrThrow(requests, { type: 'leaseGrant', ttlMs: seconds * 1_000 }, 'leaseGrant'));
      leases.set(old, lease);
    }
    await runOrThrow(requests, txn({ type: 'put', key, value, lease }), 'txn');
  }
  await runOrThrow(requests, txn(putBase(String(base))), 'txn');
}

function isMigrated({ key }: KeyValue): boolean {
  return key >= DURABLE_KEYS.start && key < DURABLE_KEYS.end;
}

function txn(step: TxnStep): StoreOperation {
  return { type: 'txn', compares: [], success: [step], failure: [] };
}

async function runOrThrow<Type extends StoreResult['type']>(
  requests: StoreRequests,
  operation: StoreOperation,
  type: Type,
): Promise<Extract<StoreResult, { readonly type: Type }>> {
  const outcome = await requests.run(operation, TIMEOUT_MS);
  if (outcome.status === 'done' && isOf(type, outcome.result)) return outcome.result;
  const detail = outcome.status === 'done' ? 'unexpected response' : outcome.detail;
  throw new Error(`cannot migrate the embedded store to etcd: ${detail}`);
}

function isOf<Type extends StoreResult['type']>(
  type: Type,
  result: StoreResult,
): result is Extract<StoreResult, { readonly type: Type }> {
  return result.type === type;
}
