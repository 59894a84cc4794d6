import { quoteShellWord } from '@xylem/base';
import type { SnapshotRecord } from '@xylem/store';
import { decodeRevocation, putRevocation, revocationKey } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import type { RecordDecoder } from '../../store/registry-store.ts';
import type { Backup } from '../archive.ts';
import type { LoggedChange } from './logged-change.ts';

/** Something that the operator should know, and the command that deals with it. */
export interface RestoreItem {
  readonly text: string;
  readonly command: string;
}

/** A change that the restore omits, although it also restricted access. See stand-ins.ts. */
export type OmittedChange = RestoreItem &
  (
    | { readonly kind: 'app'; readonly host: string }
    /** `kept` has the user's restored groups. */
    | { readonly kind: 'group'; readonly group: string; readonly user: string; readonly kept: readonly string[] }
    | { readonly kind: 'label'; readonly leaf: string; readonly key: string; readonly value: string }
  );

/** The input that the operator must add or replace when repeating the restore. */
export type RestoreInput = 'policy' | 'audit-log' | 'backup';

/** Access that the restore may have reinstated. At least one of `command` and `repeatWith` is set. */
export interface UndecidedItem {
  readonly text: string;
  readonly command?: string;
  /**
   * Set if restoring again with this input resolves the item. The caller formats that command, which must repeat every
   * argument.
   */
  readonly repeatWith?: RestoreInput;
}

/** Holds the records of a backup while a restore edits them, and collects the report of the edits. */
export class RestoredStore {
  readonly backupAtMs: number;
  readonly nowMs: number;
  /** A later time comes from a fast clock. This is the backup's time if the clock of this machine is behind it. */
  readonly presentMs: number;
  /**
   * When the store last went back to an earlier state and served it, or 0. Credentials that were withdrawn before that
   * time may have obtained logins since.
   */
  readonly revivedAtMs: number;
  /** Access that the backup had and the restored store does not. */
  readonly withdrawn = new Set<string>();
  /** Withdrawn access that the restore may have reinstated. */
  readonly undecided: UndecidedItem[] = [];
  /** Access that someone should have, and that an administrator must grant again. */
  readonly lost: RestoreItem[] = [];
  /** Like `lost`, for changes whose restrictions the policy must impose in the meantime. */
  readonly standIns: OmittedChange[] = [];
  readonly #saved: ReadonlyMap<string, SnapshotRecord>;
  readonly #records: Map<string, SnapshotRecord>;

  constructor({ records, createdAtMs }: Pick<Backup, 'records' | 'createdAtMs'>, nowMs: number, revivedAtMs = 0) {
    this.revivedAtMs = revivedAtMs;
    this.#saved = new Map(records.map((record) => [record.key, record]));
    this.#records = new Map(this.#saved);
    this.backupAtMs = createdAtMs;
    this.nowMs = nowMs;
    this.presentMs = Math.max(nowMs, createdAtMs);
  }

  get records(): readonly SnapshotRecord[] {
    return [...this.#records.values()];
  }

  /** Returns undefined if the record is missing or invalid. Registries grant no access based on an invalid record. */
  get<Record>(key: string, decode: RecordDecoder<Record>): Record | undefined {
    const value = this.#records.get(key)?.value;
    return value === undefined ? undefined : decode(value);
  }

  /** Like `get`, but returns the backup's original record, without the edits. */
  getSaved<Record>(key: string, decode: RecordDecoder<Record>): Record | undefined {
    const value = this.#saved.get(key)?.value;
    return value === undefined ? undefined : decode(value);
  }

  /** Returns the valid records under a prefix, by key. */
  list<Record>(prefix: string, decode: RecordDecoder<Record>): ReadonlyMap<string, Record> {
    const found = new Map<string, Record>();
    for (const { key, value } of this.#records.values()) {
      const record = key.startsWith(prefix) ? decode(value) : undefined;
      if (record !== undefined) found.set(key, record);
    }
    return found;
  }

  /** Writes a record. Without `ttlMs`, an existing record keeps its lease. */
  put(key: string, value: string, ttlMs: number | undefined = this.#records.get(key)?.ttlMs): void {
    this.#records.set(key, ttlMs === undefined ? { key, value } : { key, value, ttlMs });
  }

  /** Returns whether the record existed. */
  delete(key: string): boolean {
    return this.#records.delete(key);
  }

  /** Adds a revocation unless it has expired or a later one is stored. Returns whether the revocation was added. */
  revoke(revocation: RevocationRecord, latestExpiryMs?: number): boolean {
    const stored = this.get(revocationKey(revocation.identity), decodeRevocation);
    const { key, value, ttlMs } = putRevocation(revocation, this.nowMs, latestExpiryMs);
    if (ttlMs <= 0 || (stored?.beforeMs ?? 0) >= revocation.beforeMs) return false;
    this.put(key, value, ttlMs);
    return true;
  }

  /**
   * Whether the backup already includes an event's change.
   *
   * @param changedAtMs When the affected record last changed, according to the backup. A record is timestamped just
   * before its event is written.
   */
  includes({ atMs }: LoggedChange, changedAtMs: number = Infinity): boolean {
    return atMs < this.backupAtMs && changedAtMs >= atMs - 1_000;
  }

  /**
   * Reports an event that cannot be replayed.
   *
   * @param users The result of `nameUsers`.
   */
  cannotReplay({ position, kind, subject, time }: LoggedChange, cause: string, users = ''): void {
    const text = `${position}: ${kind} of ${subject} at ${time} ${cause}; repeat the change if it took access away${users}`;
    this.undecided.push({ text, command: xylem('audit', '--since', time, '--search', subject) });
  }
}

/** Formats a command for a POSIX shell. Its words may come from a log, so they are quoted. */
export function xylem(...words: readonly string[]): string {
  return ['xylem', ...words.map(quoteShellWord)].join(' ');
}
