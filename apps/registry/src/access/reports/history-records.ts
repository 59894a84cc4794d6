/**
 * The stored history for access reports: a log of changes to facts, and a head that says what the log covers.
 *
 * The keys are outside the range that registries watch, and inside the range that
 * backups and the migration to etcd copy.
 */
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { SnapshotRecord } from '@xylem/store';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';

export const HISTORY_PREFIX = `${AUTHORITY_PREFIX.slice(0, -'v1/'.length)}access-history/v1/`;
export const HISTORY_HEAD_KEY = `${HISTORY_PREFIX}head`;
export const HISTORY_LOG_PREFIX = `${HISTORY_PREFIX}log/`;
/** Changes are packed into one log entry until it reaches this uncompressed size. */
export const ENTRY_CHARACTERS = 256 * 1_024;
/** Fits the largest policy, even if every character is escaped twice. */
const MAX_ENTRY_BYTES = 16 * 1_024 * 1_024;

const head = z.object({
  /** The number of the last log entry. */
  sequence: z.int(),
  /** The store revision up to which changes are recorded. */
  revision: z.string().regex(/^\d+$/),
  /** The earliest time that the log covers. Times are in Unix milliseconds. */
  sinceMs: z.int(),
  /** When a registry last found the log up to date. */
  checkedAtMs: z.int(),
  /** Periods in which changes may have gone unrecorded, oldest first. */
  gaps: z.array(z.object({ fromMs: z.int(), untilMs: z.int() })),
  /** Set by a restore, which loses everything after `checkedAtMs`. */
  isInterrupted: z.boolean().optional(),
});

export type HistoryHead = z.output<typeof head>;

/** Sets a fact to `value` from `atMs` on. A null value deletes the fact. */
export type FactChange = readonly [atMs: number, key: string, value: string | null];

export const decodeHistoryHead = jsonDecoder<HistoryHead>(head);
const decodeChanges = jsonDecoder<readonly FactChange[]>(
  z.array(z.tuple([z.int(), z.string(), z.string().nullable()])),
);

export function formatSequence(sequence: number): string {
  return String(sequence).padStart(15, '0');
}

export function countCharacters(changes: readonly FactChange[]): number {
  return changes.reduce((sum, [, key, value]) => sum + key.length + (value?.length ?? 0), 0);
}

export async function encodeHistoryEntry(changes: readonly FactChange[]): Promise<string> {
  return (await promisify(gzip)(JSON.stringify(changes))).toString('base64');
}

/** Resolves with undefined if the value is not a valid entry. */
export function decodeHistoryEntry(value: string): Promise<readonly FactChange[] | undefined> {
  return promisify(gunzip)(Buffer.from(value, 'base64'), { maxOutputLength: MAX_ENTRY_BYTES }).then(
    (bytes) => decodeChanges(bytes.toString()),
    () => undefined,
  );
}

/** Marks a backup's history head as interrupted, for a restore. Other records are returned unchanged. */
export function markHistoryInterrupted(record: SnapshotRecord): SnapshotRecord {
  const found = record.key === HISTORY_HEAD_KEY ? decodeHistoryHead(record.value) : undefined;
  return found === undefined ? record : { ...record, value: JSON.stringify({ ...found, isInterrupted: true }) };
}
