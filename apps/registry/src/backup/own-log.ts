/** Compares a registry's own audit log with its store and its checkpoint. */
import { findAuditLogs, searchAudit } from '@xylem/audit';
import type { AuditEntry, AuditLog, AuditLogFiles } from '@xylem/audit';
import { parseJson } from '@xylem/base';
import type { SnapshotRecord } from '@xylem/store';
import { access } from '@xylem/wire/access';
import * as z from 'zod';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import {
  ROLLBACK_KEY,
  STAMPS_PREFIX,
  findLastWrite,
  readCheckpointFile,
  writeCheckpointFile,
} from '../store/checkpoints.ts';
import type { Checkpoint, RollbackRecord, SavedCheckpoint, TimeRange } from '../store/checkpoints.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { planWrite } from '../store/transaction.ts';
import { RESTORE_NOTICE_KEY } from './restore-notice.ts';

/** An event can be logged this long after its change was stored or announced. */
const LOGGING_DELAY_MS = 1_000;
/** Changes that withdraw nothing, or that a registry can log without a write to the store. */
const NO_EVIDENCE = /^(?:upgrade\.signed|backup\.restored|resources\.applied|token\.added|identity\.joined)$/;

const loggedChange = z.object({ time: z.string(), kind: z.string(), outcome: z.string() });

export class OwnLog {
  /** The registry must write through this object, which adds the store's revision and notes the time of each change. */
  readonly audit: AuditLog;
  readonly #settings: RegistrySettings;
  readonly #startedAtMs = Date.now();
  readonly #saved: SavedCheckpoint | undefined;
  #latest: TimeRange | undefined;
  /** Unset until the store has proved current, so that the file stays as evidence of a rollback. */
  #checkpoint: Checkpoint | undefined;
  #announcedMs: number;

  constructor(settings: RegistrySettings, audit: AuditLog, store: Pick<RegistryStore, 'revision'>) {
    const addRevision = (entry: AuditEntry): AuditEntry =>
      store.revision === 0n ? entry : { ...entry, revision: Number(store.revision) + (entry.isAhead === true ? 1 : 0) };
    this.#settings = settings;
    this.#saved = readCheckpointFile(getRegistryDataDir(settings));
    this.#announcedMs = this.#saved?.announcedMs ?? 0;
    this.audit = {
      get healthy() {
        return audit.healthy;
      },
      get warning() {
        return audit.warning;
      },
      record: (entry) => audit.record(addRevision(entry)),
      commit: async (entry) => {
        const fromMs = Date.now();
        this.#announce(fromMs);
        await audit.commit(addRevision(entry));
        this.#latest = [fromMs, Date.now()];
      },
      close: () => audit.close(),
    };
  }

  /** The time of the last change that was logged, for the checkpoint file. */
  get lastChange(): TimeRange {
    return this.#latest ?? this.#findEarlierChange(this.#saved !== undefined);
  }

  saveCheckpoint(checkpoint: Checkpoint, flush = false): void {
    this.#checkpoint = checkpoint;
    const saved = { ...checkpoint, logged: this.lastChange, announcedMs: this.#announcedMs };
    writeCheckpointFile(getRegistryDataDir(this.#settings), saved, flush);
  }

  /** Returns no files if the log cannot be opened. */
  open(): Promise<readonly AuditLogFiles[]> {
    const { file } = this.#settings.audit;
    return findAuditLogs(file === undefined ? [] : [file]).catch(() => []);
  }

  /** Returns the changes that a complete log has: the last one before this process started, and the latest one. */
  listKnownChanges(records: readonly SnapshotRecord[]): NonNullable<RollbackRecord['logged']> {
    const { id } = this.#settings;
    const hasRun = this.#saved !== undefined || findLastWrite(records, this.#startedAtMs, id) !== undefined;
    return [this.#findEarlierChange(hasRun), this.lastChange].map((at) => ({ registry: id, at }));
  }

  /**
   * Detects and stores a rollback of the embedded store that took the checkpoint file with it, by a logged change that
   * is newer than both. Call this before anything is written.
   */
  async findRollback(store: RegistryStore): Promise<RollbackRecord | undefined> {
    const { id, audit, store: config } = this.#settings;
    if (config.kind !== 'embedded' || audit.file === undefined) return undefined;
    const sinceMs = findLastWrite(await Array.fromAsync(store.scan(STAMPS_PREFIX, '')));
    const [stored, restored] = [await store.read(ROLLBACK_KEY, String), await store.read(RESTORE_NOTICE_KEY, String)];
    if (sinceMs === undefined || (stored.record ?? restored.record) !== undefined) return undefined;
    // A newer checkpoint is better evidence.
    if ((this.#saved?.atMs ?? 0) > sinceMs) return undefined;
    const afterMs = Math.max(sinceMs, this.#announcedMs) + LOGGING_DELAY_MS;
    const range = { afterMs: BigInt(afterMs), beforeMs: BigInt(this.#startedAtMs) };
    const request = access.SearchAuditRequest.fromPartial({ ...range, changesOnly: true });
    const { lines } = await searchAudit(id, audit.file, request).catch(() => ({ lines: [] }));
    const changes = lines.flatMap((line) => loggedChange.safeParse(parseJson(line)).data ?? []);
    const { done = [], failed = [] } = Object.groupBy(
      changes.filter(({ kind }) => !NO_EVIDENCE.test(kind)),
      ({ outcome }) => outcome,
    );
    if (done[0] === undefined || done.length <= failed.length) return undefined;
    const lost = { registry: id, atMs: Date.parse(done[0].time), key: '', revision: '0' };
    const rollback = { sinceMs, lost, isFromRootProxy: false, repeatsRevisions: false, detectedAtMs: Date.now() };
    // If this fails, the detector stores the rollback.
    await store.commit(planWrite(stored, rollback)).catch(() => false);
    return rollback;
  }

  /**
   * Notes in the checkpoint file that a change is about to be logged. If a crash or a full disk then keeps the change
   * out of the store, or the clock is set back, the file shows that it is as recent as the log.
   */
  #announce(nowMs: number): void {
    if (this.#checkpoint === undefined || this.#settings.store.kind !== 'embedded') return;
    if (nowMs < this.#announcedMs + LOGGING_DELAY_MS / 4) return;
    this.#announcedMs = nowMs;
    this.saveCheckpoint(this.#checkpoint, true);
  }

  /** If the checkpoint file does not say when a registry that has run last logged a change, any earlier event will do. */
  #findEarlierChange(hasRun: boolean): TimeRange {
    return this.#saved?.logged ?? [0, hasRun ? this.#startedAtMs : 0];
  }
}
