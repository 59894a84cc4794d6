import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { SnapshotRecord } from '@xylem/store';

/** One record for each registry, by its ID. Backups have only the IDs, so that a copy never calls the original. */
export const REGISTRIES_PREFIX = `${AUTHORITY_PREFIX}registries/`;

/**
 * When each registry last ran, by its ID. These keys are not mirrored, so that a heartbeat is not a change that a
 * rollback could lose.
 */
export const HEARTBEATS_PREFIX = '/xylem/heartbeats/';

/** One record for each root proxy that last registered as a replica, by its name. */
export const REPLICAS_PREFIX = `${AUTHORITY_PREFIX}replicas/`;

export function listRegistryIds(records: readonly { readonly key: string }[]): string[] {
  return records.flatMap(({ key }) => (key.startsWith(REGISTRIES_PREFIX) ? key.slice(REGISTRIES_PREFIX.length) : []));
}

/** Lists registries as stopped at `atMs`, so that searches name each of them until it starts or is removed. */
export function buildStoppedRegistries(ids: readonly string[], atMs: number): SnapshotRecord[] {
  return ids.flatMap((id) => [
    { key: REGISTRIES_PREFIX + id, value: JSON.stringify({ id, address: '', hasHeartbeat: true }) },
    { key: HEARTBEATS_PREFIX + id, value: JSON.stringify({ id, atMs }) },
  ]);
}
