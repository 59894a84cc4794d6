import type { VersionedRecord } from '@xylem/pki';
import type { Period } from '@xylem/policy/report';
import type { AccessHistorySettings } from '../../config/access-history-settings.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite, retryOnConflict } from '../../store/transaction.ts';
import { applyFacts } from './current-facts.ts';
import type { Observation } from './current-facts.ts';
import type { Fact } from './facts.ts';
import { compactHistory, countBytes, readHistory } from './history-log.ts';
import {
  ENTRY_CHARACTERS,
  HISTORY_HEAD_KEY,
  HISTORY_LOG_PREFIX,
  countCharacters,
  decodeHistoryHead,
  encodeHistoryEntry,
  formatSequence,
} from './history-records.ts';
import type { FactChange, HistoryHead } from './history-records.ts';

/** How often the head's `checkedAtMs` is refreshed while nothing changes. */
export const CONFIRM_INTERVAL_MS = 5 * 60_000;
/** If `checkedAtMs` is older than this, no registry was recording the history, so the period counts as a gap. */
const MAX_SILENCE_MS = 3 * CONFIRM_INTERVAL_MS;
const MAX_GAPS = 100;
const ENTRIES_PER_COMPACTION = 256;
const DAY_MS = 24 * 60 * 60_000;

/**
 * Appends observations to the stored history. Every replica observes every change and tries to append it. The head's
 * revision and a compare-and-swap ensure that each change is stored once, and that a lagging replica undoes nothing.
 * Calls must not overlap.
 */
export class HistoryWriter {
  readonly #store: RegistryStore;
  readonly #settings: AccessHistorySettings;
  /** The facts at the end of the log, as far as it has been read. */
  #recorded = new Map<string, string>();
  #sequence = 0;
  #head: HistoryHead | undefined;
  /** An upper estimate of the log's size, and its size after the last compaction. */
  #bytes = 0;
  #compactedBytes = 0;
  #newEntries = 0;

  constructor(store: RegistryStore, settings: AccessHistorySettings) {
    this.#store = store;
    this.#settings = settings;
  }

  /** The head as it was last read or written. */
  get head(): HistoryHead | undefined {
    return this.#head;
  }

  /**
   * Stores the observations that no other replica has stored, and confirms that the history is up to date at `nowMs`.
   */
  async append(observations: readonly Observation[], nowMs: number): Promise<void> {
    await retryOnConflict(async () => ((await this.#tryAppend(observations, nowMs)) ? true : undefined));
  }

  async compactIfDue(): Promise<void> {
    const { maxBytes, retentionMs } = this.#settings;
    // The current facts alone may exceed `maxBytes`, so also require 10% growth since the last compaction.
    const isFull = this.#bytes > Math.max(maxBytes, 1.1 * this.#compactedBytes);
    const isOld = (this.#head?.sinceMs ?? Infinity) < Date.now() - retentionMs - DAY_MS;
    if (!isFull && !isOld && this.#newEntries < ENTRIES_PER_COMPACTION) return;
    this.#bytes = await compactHistory(this.#store, this.#settings);
    this.#compactedBytes = this.#bytes;
    this.#newEntries = 0;
    await this.#catchUp();
  }

  async #tryAppend(observations: readonly Observation[], nowMs: number): Promise<boolean> {
    let read = await this.#catchUp();
    const before = this.#head;
    // Ignore a recorded revision that is higher than the head's own `modRevision`. It comes from another store, such as
    // the source of a restored backup.
    const done = before === undefined || BigInt(before.revision) > read.modRevision ? 0n : BigInt(before.revision);
    const fresh = observations.filter(({ revision }) => revision > done);
    const { changes, unexplainedAtMs } = this.#findChanges(fresh);
    const firstAtMs = fresh[0]?.atMs ?? nowMs;
    const { sinceMs = firstAtMs, checkedAtMs = firstAtMs, gaps = [], isInterrupted = false } = before ?? {};
    const isSilent = isInterrupted || firstAtMs - checkedAtMs > MAX_SILENCE_MS;
    const gapEndMs = before && (unexplainedAtMs ?? (isSilent ? firstAtMs : undefined));
    if (before && gapEndMs === undefined && changes.length === 0 && nowMs - checkedAtMs < CONFIRM_INTERVAL_MS / 2)
      return true;
    const shared = {
      sinceMs,
      gaps: gapEndMs === undefined ? gaps : addGap(gaps, { fromMs: checkedAtMs, untilMs: gapEndMs }),
    };
    const parts = splitChanges(changes);
    for (const part of parts) {
      const isLast = part === parts.at(-1);
      const revision = String(isLast ? (fresh.at(-1)?.revision ?? done) : done);
      if (!(await this.#write(read, { ...shared, revision, checkedAtMs: isLast ? nowMs : checkedAtMs }, part)))
        return false;
      if (isLast) break;
      const written = this.#sequence;
      read = await this.#catchUp();
      if (this.#sequence !== written) return false;
    }
    return true;
  }

  /** `unexplainedAtMs` is set if a fact was found to have changed at an unknown time. */
  #findChanges(observations: readonly Observation[]): { changes: FactChange[]; unexplainedAtMs: number | undefined } {
    const changes: FactChange[] = [];
    const latest = new Map<string, string | undefined>();
    let unexplainedAtMs: number | undefined;
    for (const { atMs, facts, isWhole } of observations) {
      const known = isWhole ? [...this.#recorded.keys(), ...latest.keys()] : [];
      const absent = known.map((key): Fact => [key, undefined]);
      for (const [key, value] of new Map([...absent, ...facts])) {
        if (value === (latest.has(key) ? latest : this.#recorded).get(key)) continue;
        latest.set(key, value);
        changes.push([atMs, key, value ?? null]);
        if (isWhole) unexplainedAtMs = atMs;
      }
    }
    return { changes, unexplainedAtMs };
  }

  async #write(
    read: VersionedRecord<string>,
    fields: Omit<HistoryHead, 'sequence'>,
    changes: readonly FactChange[],
  ): Promise<boolean> {
    const head = { ...fields, sequence: this.#sequence + Math.min(1, changes.length) };
    const key = `${HISTORY_LOG_PREFIX}${formatSequence(head.sequence)}`;
    const value = changes.length === 0 ? undefined : await encodeHistoryEntry(changes);
    const { compares, steps } = planWrite(read, head);
    const entry = value === undefined ? [] : [{ type: 'put', key, value, lease: 0n } as const];
    if (!(await this.#store.commit({ compares, steps: [...steps, ...entry] }))) return false;
    applyChanges(this.#recorded, changes);
    this.#head = head;
    this.#sequence = head.sequence;
    this.#bytes += value === undefined ? 0 : key.length + value.length;
    this.#newEntries += entry.length;
    return true;
  }

  /** Reads the head, and the entries that other replicas have added. */
  async #catchUp(): Promise<VersionedRecord<string>> {
    const read = await this.#store.read(HISTORY_HEAD_KEY, String);
    const head = decodeHistoryHead(read.record ?? '');
    // Reread the whole log if its start time has moved, because compaction may have dropped deletions that this replica
    // has not read yet.
    const isKnown = head !== undefined && head.sinceMs === this.#head?.sinceMs && head.sequence >= this.#sequence;
    if (!isKnown || head.sequence > this.#sequence) {
      const [recorded, after] = isKnown ? [this.#recorded, this.#sequence] : [new Map<string, string>()];
      const { entries } = await readHistory(this.#store, after, (changes) => applyChanges(recorded, changes));
      if (!isKnown) [this.#recorded, this.#bytes, this.#newEntries] = [recorded, 0, 0];
      this.#sequence = Math.max(head?.sequence ?? 0, entries.at(-1)?.sequence ?? 0);
      this.#bytes += countBytes(entries);
      this.#newEntries += entries.filter(({ bytes }) => bytes < ENTRY_CHARACTERS / 100).length;
    }
    this.#head = head;
    return read;
  }
}

function applyChanges(facts: Map<string, string>, changes: readonly FactChange[]): void {
  applyFacts(
    facts,
    changes.map(([, key, value]) => [key, value ?? undefined]),
  );
}

/** Always returns at least one part. */
function splitChanges(changes: readonly FactChange[]): readonly (readonly FactChange[])[] {
  const parts: FactChange[][] = [[]];
  let size = 0;
  for (const change of changes) {
    const own = countCharacters([change]);
    if (size > 0 && size + own > ENTRY_CHARACTERS) {
      parts.push([]);
      size = 0;
    }
    parts.at(-1)?.push(change);
    size += own;
  }
  return parts;
}

/** If there are more than `MAX_GAPS` gaps, the two oldest are merged. */
function addGap(gaps: readonly Period[], gap: Period): Period[] {
  const all = [...gaps.filter(({ fromMs }) => fromMs !== gap.fromMs), gap];
  const [first = gap, second = gap, ...rest] = all;
  return all.length > MAX_GAPS ? [{ fromMs: first.fromMs, untilMs: second.untilMs }, ...rest] : all;
}
