import { setTimeout as sleep } from 'node:timers/promises';
import { AuditError } from '@xylem/audit';
import type { AuditLog } from '@xylem/audit';
import { errorMessage } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { VersionedRecord } from '@xylem/pki';
import { RecordError, StoreDownError } from '../store/registry-store.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { conflictError, planWrite } from '../store/transaction.ts';
import { deleteJournals, readJournal } from './journal.ts';
import type { Change } from './plan.ts';
import { formatResource } from './resource.ts';
import { APPLY_PROGRESS_KEY, decodeApplyProgress } from '../store/records/apply-records.ts';
import type { ApplyProgress } from '../store/records/apply-records.ts';
import { StoreSnapshot } from './snapshot.ts';
import { stageChange } from './stage-change.ts';
import type { StageSettings } from './stage-change.ts';
import { StagedStore } from './staged-store.ts';

export interface RolloutDeps extends StageSettings {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  /** Called when a change is skipped, and when a run cannot be continued. */
  readonly onProblem: (detail: string) => void;
}

/** What a registry needs in order to write a run. */
interface Work {
  readonly changes: readonly Change[];
  readonly snapshot: StoreSnapshot;
}

/** A registry takes over a run that has made no progress for this long. */
const STALL_MS = 3_000;
const POLL_MS = 100;
const MAX_CONFLICTS = 16;

/**
 * Writes accepted runs that need several transactions. Each transaction also advances the progress record, so every
 * change is written once, whichever registries take part and wherever one of them stops.
 */
export class Rollout {
  readonly #deps: RolloutDeps;
  readonly #closed = new AbortController();
  readonly #unsubscribe: () => void;
  #active = 0;
  #outage: Error | undefined;
  #retry: NodeJS.Timeout | undefined;

  constructor(deps: RolloutDeps) {
    this.#deps = deps;
    deps.store.mirror.throttleWhile(APPLY_PROGRESS_KEY);
    this.#unsubscribe = deps.store.mirror.onChange(() => this.#resumeIfPending());
  }

  /** Why this registry last failed to continue a run, if the store or the audit log was the cause. */
  get outage(): Error | undefined {
    return this.#outage;
  }

  /** Writes a run that this registry has just accepted. Resolves with the changes that it skipped. */
  write(journal: string, work: Work): Promise<readonly string[]> {
    return this.#track(this.#finish({ journal, next: 0 }, work));
  }

  /** Waits for the current run, if there is one, and takes it over if it stalls. Never rejects. */
  async resume(): Promise<void> {
    await this.#track(this.#finish()).catch(() => undefined);
  }

  close(): void {
    this.#closed.abort();
    this.#unsubscribe();
    clearTimeout(this.#retry);
  }

  #resumeIfPending(): void {
    if (this.#active > 0 || this.#retry !== undefined) return;
    if (this.#deps.store.mirror.get(APPLY_PROGRESS_KEY) !== undefined) void this.resume();
  }

  async #track(finishing: Promise<readonly string[]>): Promise<readonly string[]> {
    this.#active += 1;
    try {
      return await finishing;
    } catch (error) {
      this.#outage = error instanceof StoreDownError || error instanceof AuditError ? error : undefined;
      if (!this.#closed.signal.aborted) this.#deps.onProblem(`cannot finish an apply yet: ${errorMessage(error)}`);
      throw error;
    } finally {
      this.#active -= 1;
      clearTimeout(this.#retry);
      this.#retry = this.#closed.signal.aborted ? undefined : setTimeout(() => this.#onRetry(), POLL_MS).unref();
    }
  }

  #onRetry(): void {
    this.#retry = undefined;
    this.#resumeIfPending();
  }

  /**
   * @param position The progress that this registry last wrote. If the stored progress differs, another registry is
   * writing.
   */
  async #finish(position?: Pick<ApplyProgress, 'journal' | 'next'>, given?: Work): Promise<readonly string[]> {
    const { store } = this.#deps;
    const skipped: string[] = [];
    let [known, work, waitUntil, conflicts] = [position, given, 0, 0];
    for (;;) {
      this.#closed.signal.throwIfAborted();
      const read = await store.read(APPLY_PROGRESS_KEY, decodeApplyProgress);
      const progress = read.record;
      if (progress === undefined || (known !== undefined && progress.journal !== known.journal)) return skipped;
      if (progress.next !== known?.next) [known, work, waitUntil] = [progress, undefined, performance.now() + STALL_MS];
      if (performance.now() < waitUntil) {
        await sleep(POLL_MS, undefined, { signal: this.#closed.signal });
        continue;
      }
      work ??= await this.#load(read, progress);
      const batch = await this.#writeBatch(read, progress, work);
      conflicts = batch === undefined ? conflicts + 1 : 0;
      if (conflicts === MAX_CONFLICTS) throw conflictError();
      known = { ...progress, next: batch?.next ?? progress.next };
      skipped.push(...(batch?.skipped ?? []));
      if (known.next === work.changes.length)
        await deleteJournals(store, Number.parseInt(progress.journal, 10)).catch(() => undefined);
    }
  }

  /** A run whose journal is damaged is abandoned, because it would otherwise block every later change. */
  async #load(read: VersionedRecord<ApplyProgress>, progress: ApplyProgress): Promise<Work> {
    const { store, onProblem } = this.#deps;
    try {
      return { changes: await readJournal(store, progress), snapshot: await StoreSnapshot.load(store) };
    } catch (error) {
      if (error instanceof RecordError && (await store.commit(planWrite(read, undefined))))
        onProblem(`abandoned the apply of owner ${progress.owner}, whose journal is damaged; run xylem apply again`);
      throw error;
    }
  }

  /** Writes as many changes as fit in one transaction. Resolves with undefined on a write conflict. */
  async #writeBatch(
    read: VersionedRecord<ApplyProgress>,
    progress: ApplyProgress,
    { changes, snapshot }: Work,
  ): Promise<{ readonly next: number; readonly skipped: readonly string[] } | undefined> {
    const { store, audit, onProblem } = this.#deps;
    const batch = new StagedStore(store, snapshot);
    const skipped: string[] = [];
    let { next } = progress;
    for (let change = changes[next]; change !== undefined; next += 1, change = changes[next]) {
      const branch = batch.branch();
      try {
        await stageChange(branch, change, progress, this.#deps);
      } catch (error) {
        if (!(error instanceof RegistryRequestError || error instanceof RecordError)) throw error;
        skipped.push(`${formatResource(change)} was not changed: ${error.message}`);
        continue;
      }
      if (next > progress.next && !batch.fits(branch)) break;
      batch.merge(branch);
    }
    snapshot.invalidate(batch.keys);
    if (!(await batch.flush(audit, planWrite(read, next < changes.length ? { ...progress, next } : undefined))))
      return undefined;
    for (const line of skipped) onProblem(line);
    return { next, skipped };
  }
}
