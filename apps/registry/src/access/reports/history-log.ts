/** Reads and compacts the stored history. Every function rejects with a StoreDownError. */
import type { AccessHistorySettings } from '../../config/access-history-settings.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite } from '../../store/transaction.ts';
import {
  ENTRY_CHARACTERS,
  HISTORY_HEAD_KEY,
  HISTORY_LOG_PREFIX,
  HISTORY_PREFIX,
  countCharacters,
  decodeHistoryEntry,
  decodeHistoryHead,
  encodeHistoryEntry,
  formatSequence,
} from './history-records.ts';
import type { FactChange, HistoryHead } from './history-records.ts';

export interface HistoryEntry {
  readonly key: string;
  readonly sequence: number;
  readonly modRevision: bigint;
  readonly bytes: number;
  /** Undefined if the entry is unreadable. */
  readonly changes: readonly FactChange[] | undefined;
}

export interface StoredHistory {
  readonly head: HistoryHead | undefined;
  readonly entries: readonly HistoryEntry[];
}

/** etcd allows 128 comparisons and 128 writes per transaction by default. */
const MAX_MERGED = 100;
/**
 * The fraction of `maxBytes` to which an oversized history is trimmed, so that it does not need trimming again at once.
 */
const KEPT_SHARE = 0.8;

/**
 * Reads the head and the log at one revision. With `after`, reads only the later entries.
 *
 * @param consume Receives each entry's changes, which are then left out of the result. Together they can take ten times
 * the stored size.
 */
export async function readHistory(
  store: RegistryStore,
  after?: number,
  consume?: (changes: readonly FactChange[]) => void,
): Promise<StoredHistory> {
  const stored = [];
  const start = after === undefined ? '' : `log/${formatSequence(after)}`;
  for await (const each of store.scan(HISTORY_PREFIX, start)) stored.push(each);
  const entries: HistoryEntry[] = [];
  for (const { key, value, modRevision } of stored.filter((each) => each.key.startsWith(HISTORY_LOG_PREFIX))) {
    const sequence = Number(key.slice(HISTORY_LOG_PREFIX.length));
    const changes = await decodeHistoryEntry(value);
    consume?.(changes ?? []);
    entries.push({
      key,
      sequence,
      modRevision,
      bytes: key.length + value.length,
      changes: consume === undefined ? changes : [],
    });
  }
  return { head: decodeHistoryHead(stored.find(({ key }) => key === HISTORY_HEAD_KEY)?.value ?? ''), entries };
}

export function countBytes(entries: readonly HistoryEntry[]): number {
  return entries.reduce((sum, { bytes }) => sum + bytes, 0);
}

/**
 * Deletes the values that were replaced before the retention period began, and merges small entries. If the history
 * exceeds `maxBytes`, values that were replaced more recently are deleted too. Each step leaves a valid log, and
 * compaction stops on a write conflict with another replica. Resolves with the remaining size in bytes.
 */
export async function compactHistory(store: RegistryStore, settings: AccessHistorySettings): Promise<number> {
  const { head, entries } = await readHistory(store);
  let bytes = countBytes(entries);
  if (head === undefined) return bytes;
  const ends = findEnds(entries);
  const excess = bytes > settings.maxBytes ? bytes - KEPT_SHARE * settings.maxBytes : 0;
  const sinceMs = Math.max(head.sinceMs, Date.now() - settings.retentionMs, findTimeThatFrees(entries, ends, excess));
  // Advance the head's start time before deleting anything, so that readers never rely on deleted changes.
  if (sinceMs > head.sinceMs && !(await moveStart(store, sinceMs))) return bytes;
  for (const run of splitIntoRuns(entries)) {
    const all = run.flatMap(({ changes = [] }) => changes);
    const kept = all.filter((change) => (ends.get(change) ?? Infinity) > sinceMs);
    const last = run.at(-1);
    if (last === undefined || (run.length === 1 && kept.length === all.length)) continue;
    // The merged entry takes the last key of the run, so that a replica that has read only part of the run still reads
    // the merged entry.
    const value = kept.length === 0 ? undefined : await encodeHistoryEntry(kept);
    const steps = run.map(({ key }) =>
      key === last.key && value !== undefined
        ? ({ type: 'put', key, value, lease: 0n } as const)
        : ({ type: 'delete', key } as const),
    );
    if (!(await store.commit({ compares: run.map(({ key, modRevision }) => ({ key, modRevision })), steps }))) break;
    bytes += (value === undefined ? 0 : last.key.length + value.length) - countBytes(run);
  }
  return bytes;
}

/** Maps each change to the time at which it became obsolete. Changes that hold a fact's current value are omitted. */
function findEnds(entries: readonly HistoryEntry[]): ReadonlyMap<FactChange, number> {
  const ends = new Map<FactChange, number>();
  const nextAtMs = new Map<string, number>();
  for (const change of entries.flatMap(({ changes = [] }) => changes).reverse()) {
    const [atMs, key, value] = change;
    const next = nextAtMs.get(key);
    const fromMs = Math.min(atMs, next ?? Infinity);
    const endMs = value === null ? fromMs : next;
    if (endMs !== undefined) ends.set(change, endMs);
    nextAtMs.set(key, fromMs);
  }
  return ends;
}

/** Estimates how far the start of the history must move to free this many bytes. */
function findTimeThatFrees(
  entries: readonly HistoryEntry[],
  ends: ReadonlyMap<FactChange, number>,
  wanted: number,
): number {
  if (wanted === 0) return 0;
  const sizes = entries.flatMap(({ changes = [], bytes }) => {
    const perCharacter = bytes / countCharacters(changes);
    return changes.flatMap((change) => {
      const endMs = ends.get(change);
      return endMs === undefined ? [] : { endMs, bytes: countCharacters([change]) * perCharacter };
    });
  });
  let freed = 0;
  sizes.sort((a, b) => a.endMs - b.endMs);
  return (sizes.find(({ bytes }) => (freed += bytes) >= wanted) ?? sizes.at(-1))?.endMs ?? 0;
}

async function moveStart(store: RegistryStore, sinceMs: number): Promise<boolean> {
  const read = await store.read(HISTORY_HEAD_KEY, decodeHistoryHead);
  if (read.record === undefined || read.record.sinceMs >= sinceMs) return read.record !== undefined;
  const gaps = read.record.gaps.filter(({ untilMs }) => untilMs > sinceMs);
  return store.commit(planWrite(read, { ...read.record, sinceMs, gaps }));
}

/** Splits the log into runs that fit one entry. An unreadable entry is left alone. */
function splitIntoRuns(entries: readonly HistoryEntry[]): readonly (readonly HistoryEntry[])[] {
  const runs: HistoryEntry[][] = [];
  let size = Infinity;
  for (const entry of entries) {
    const own = entry.changes === undefined ? Infinity : countCharacters(entry.changes);
    const run = runs.at(-1) ?? [];
    const fits = size + own <= ENTRY_CHARACTERS && run.length < MAX_MERGED;
    if (fits) run.push(entry);
    else runs.push([entry]);
    size = fits ? size + own : own;
  }
  return runs;
}
