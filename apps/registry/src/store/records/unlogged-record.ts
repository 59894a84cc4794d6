import type { KeyValue } from '@xylem/store/types';
import { findLastWrite } from '../checkpoints.ts';

/**
 * One record for each registry that has acted while it could not write its audit log, by the registry's ID. The value
 * is the time of a recent such action in Unix milliseconds. The record is deleted once the log accounts for the gap.
 */
export const UNLOGGED_PREFIX = '/xylem/authority/unlogged/';
/** A registry that keeps acting without its log updates its record this often. */
export const UNLOGGED_REFRESH_MS = 3_600_000;
/** A record of this age belongs to a registry that is gone. */
const STALE_MS = 7 * 86_400_000;

/** Returns the registries that were running without their logs when a backup was taken. */
export function listUnloggedRegistries(records: readonly Pick<KeyValue, 'key' | 'value'>[], atMs: number): string[] {
  return records
    .filter(({ key, value }) => key.startsWith(UNLOGGED_PREFIX) && !(Number(value) < atMs - STALE_MS))
    .map(({ key }) => key.slice(UNLOGGED_PREFIX.length));
}

/** Whether a backup has a registry's writes up to this time, so that a restore needs no log of them. */
export function hasWritesUntil(
  backup: { readonly records: readonly Pick<KeyValue, 'key' | 'value'>[]; readonly createdAtMs: number },
  registry: string,
  untilMs: number | undefined,
): boolean {
  if (untilMs === undefined) return false;
  // A store that was rolled back can have later writes, and still lack this one.
  return (findLastWrite(backup.records, backup.createdAtMs + 1, registry) ?? 0) >= untilMs;
}
