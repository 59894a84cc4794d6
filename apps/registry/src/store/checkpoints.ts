/**
 * Detects store rollbacks. Every transaction that changes a record also writes a stamp: a small record with the
 * registry's name and the time. A checkpoint is a copy of a stamp with its revision, kept outside the store. It shows
 * later whether the store has lost that write, even if the store's revision has since moved past it.
 *
 * A registry uses a new stamp key whenever it loads the store, so no write after a rollback can recreate a lost stamp.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseJson } from '@xylem/base';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { KeyValue } from '@xylem/store/types';
import * as z from 'zod';

export const STAMPS_PREFIX = `${AUTHORITY_PREFIX}stamps/`;
/** The stamp of the write that accepted a rollback in a running registry. Older checkpoints no longer count. */
export const ACCEPTED_STAMP_KEY = `${STAMPS_PREFIX}accepted`;
/** Exists from the detection of a rollback until it is accepted. */
export const ROLLBACK_KEY = `${AUTHORITY_PREFIX}rollback`;
/** The file, in the data directory, that holds the latest checkpoint seen by this registry. */
export const CHECKPOINT_FILE = 'store-checkpoint';
/** The number of newest stamps to keep. Older stamps are deleted. */
export const KEPT_STAMPS = 32;
/**
 * Size of the checkpoint file. It is overwritten in place, so that a write needs no free space and never leaves the
 * file empty.
 */
const FILE_BYTES = 512;

const revision = z.string().regex(/^\d+$/);
const stamp = z.object({ registry: z.string(), atMs: z.int() });
const checkpoint = stamp.extend({ key: z.string(), revision });
const timeRange = z.tuple([z.int(), z.int()]);
const savedCheckpoint = checkpoint.extend({
  /** The time of the last change in this registry's audit log, as a range. Releases before 0.9 omit it. */
  logged: timeRange.optional(),
  /** The latest time at which the registry was about to log a change. It never decreases, even if the clock does. */
  announcedMs: z.int().optional(),
});
const rollback = z.object({
  /**
   * The time of the last write that the store still has. Absent if that write was by an earlier release, which wrote no
   * stamps.
   */
  sinceMs: z.int().optional(),
  /** The revision of that write. Releases before 0.9 omit it. */
  sinceRevision: z.int().optional(),
  /** A write that the rollback lost. Absent if an administrator declared the rollback. */
  lost: checkpoint.optional(),
  /**
   * Whether only a root proxy had the `lost` checkpoint. If so, the registry's own disk may have been rolled back too.
   */
  isFromRootProxy: z.boolean(),
  repeatsRevisions: z.boolean(),
  /** When the rollback was detected. Changes made after this time are in the store. */
  detectedAtMs: z.int(),
  /** The store's revision at that time. */
  detectedRevision: z.int().optional(),
  /** Changes that the audit logs must have. Only the copy of the record that is replayed lists them. */
  logged: z.array(z.object({ registry: z.string(), at: timeRange })).optional(),
});

/** A stamp as of one revision. */
export type Checkpoint = z.output<typeof checkpoint>;
export type SavedCheckpoint = z.output<typeof savedCheckpoint>;
export type TimeRange = z.output<typeof timeRange>;
export type RollbackRecord = z.output<typeof rollback>;

export function decodeCheckpoint(text: string): Checkpoint | undefined {
  return checkpoint.safeParse(parseJson(text)).data;
}

/** Returns undefined if the data directory has no readable checkpoint, as for a new registry. */
export function readCheckpointFile(dataDir: string): SavedCheckpoint | undefined {
  try {
    return savedCheckpoint.safeParse(parseJson(readFileSync(join(dataDir, CHECKPOINT_FILE), 'utf8'))).data;
  } catch {
    return undefined;
  }
}

/** @param flush Whether the contents must survive a power cut. */
export function writeCheckpointFile(dataDir: string, saved: SavedCheckpoint, flush: boolean): void {
  const file = join(dataDir, CHECKPOINT_FILE);
  const flag = existsSync(file) ? 'r+' : 'w';
  try {
    writeFileSync(file, JSON.stringify(saved).padEnd(FILE_BYTES), { flag, flush, mode: 0o600 });
  } catch {
    // Safe to ignore: the older checkpoint in the file stays valid, and root proxies hold checkpoints too.
  }
}

export function decodeRollback(text: string): RollbackRecord | undefined {
  return rollback.safeParse(parseJson(text)).data;
}

export function toCheckpoint({ key, value, modRevision }: KeyValue): Checkpoint | undefined {
  const { data } = stamp.safeParse(parseJson(value));
  return data && { ...data, key, revision: String(modRevision) };
}

/**
 * Reports whether a store with these stamps has lost the checkpoint's write.
 *
 * @param epoch The revision at which a restore or a migration last rewrote the whole store.
 */
export function isLost(seen: Checkpoint, stamps: readonly KeyValue[], epoch: bigint): boolean {
  const seenAt = BigInt(seen.revision);
  if (seenAt < epoch || stamps.some(({ key, modRevision }) => key === ACCEPTED_STAMP_KEY && seenAt < modRevision))
    return false;
  const stored = stamps.find(({ key }) => key === seen.key);
  if (stored !== undefined) return stored.modRevision < seenAt;
  const wasDeleted = stamps.filter(({ modRevision }) => modRevision > seenAt).length >= KEPT_STAMPS;
  return !wasDeleted;
}

/**
 * Returns the time of the last write before `beforeMs`, or undefined if the records have no such stamp.
 *
 * @param registry Counts only the writes of this registry.
 */
export function findLastWrite(
  records: readonly Pick<KeyValue, 'key' | 'value'>[],
  beforeMs: number = Infinity,
  registry?: string,
): number | undefined {
  const times = records
    .filter(({ key }) => key.startsWith(STAMPS_PREFIX))
    .flatMap(({ value }) => stamp.safeParse(parseJson(value)).data ?? [])
    .filter((each) => each.atMs < beforeMs && each.registry === (registry ?? each.registry))
    .map(({ atMs }) => atMs);
  return times.length === 0 ? undefined : Math.max(...times);
}

/** Returns the revision of the last stamp before `before`. */
export function findLastRevision(stamps: readonly KeyValue[], before: number = Infinity): number | undefined {
  const revisions = stamps.map(({ modRevision }) => Number(modRevision)).filter((each) => each < before);
  return revisions.length === 0 ? undefined : Math.max(...revisions);
}

/** Says when a running registry accepted a rollback, given the value of `ACCEPTED_STAMP_KEY`. */
export function describeAcceptance(value: string | undefined): string | undefined {
  const { data } = stamp.safeParse(parseJson(value ?? ''));
  return (
    data &&
    `the last one was accepted at ${new Date(data.atMs).toISOString()}, when registry ${data.registry} replayed its audit log`
  );
}

export function findRollback(records: readonly Pick<KeyValue, 'key' | 'value'>[]): RollbackRecord | undefined {
  return decodeRollback(records.find(({ key }) => key === ROLLBACK_KEY)?.value ?? '');
}
