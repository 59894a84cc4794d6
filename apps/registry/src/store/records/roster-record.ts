import { AUTHORITY_PREFIX } from '@xylem/pki';

/** One record for each registry, by its ID. Backups leave them out, because a restored copy has registries of its own. */
export const REGISTRIES_PREFIX = `${AUTHORITY_PREFIX}registries/`;

/**
 * When each registry last ran, by its ID. These keys are not mirrored, so that a heartbeat is not a change that a
 * rollback could lose.
 */
export const HEARTBEATS_PREFIX = '/xylem/heartbeats/';

export function listRegistryIds(records: readonly { readonly key: string }[]): string[] {
  return records.flatMap(({ key }) => (key.startsWith(REGISTRIES_PREFIX) ? key.slice(REGISTRIES_PREFIX.length) : []));
}
