/**
 * Brings the old records of a format 2 store up to date. The store has no mark of completion, because a restore can
 * bring old records back: each step finds its own work, and writes nothing if there is none. Every write is
 * conditional, and has a form that all supported registries read, so they may run on the store at the same time.
 */
import type { TransactionPlan } from '@xylem/pki';
import { onClockJump } from '@xylem/platform';
import { ROLLBACK_KEY } from '../../store/checkpoints.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { mergeTransactions, retryOnConflict } from '../../store/transaction.ts';
import { planLeftoverDeletions } from './leftover-records.ts';
import { planRevocations } from './short-revocations.ts';
import { planReasonCodes } from './text-reasons.ts';

export interface RecordMigrationDeps {
  readonly store: RegistryStore;
  readonly hasExternalCa: boolean;
  /** Called on the first of consecutive failures. The migration is retried until it is complete. */
  readonly onError: (error: unknown) => void;
}

type Step = (store: RegistryStore, hasExternalCa: boolean) => Promise<readonly TransactionPlan[]>;

const STEPS: readonly Step[] = [planRevocations, planReasonCodes, planLeftoverDeletions];
/** A plan has up to three comparisons, and etcd allows 128 per transaction by default. */
const BATCH = 32;
const RETRY_MS = 10_000;
const NOT_HELD: TransactionPlan = { compares: [{ key: ROLLBACK_KEY, modRevision: 0n }], steps: [] };

/** Runs in the background when the mirror has loaded, and again after the acceptance of a rollback. */
export class RecordMigration {
  readonly #deps: RecordMigrationDeps;
  readonly #stopWatchingClock: () => void;
  #pending: Step[] = [...STEPS];
  #retry: NodeJS.Timeout | undefined;
  #isRunning = false;
  #isFailing = false;
  #isClosed = false;

  constructor(deps: RecordMigrationDeps) {
    this.#deps = deps;
    deps.store.mirror.onChange(() => void this.#run());
    this.#stopWatchingClock = onClockJump((forwardMs) => {
      if (forwardMs >= 0) return;
      // A clock that was ahead may have let revocations expire early.
      this.#pending = [...STEPS];
      void this.#run();
    });
  }

  /**
   * Runs the step that must precede the first request. It only withdraws access, so a held store gets it too. Never
   * rejects, because a registry must start even if the store is full.
   */
  async start(): Promise<void> {
    try {
      await this.#apply(planRevocations, []);
      this.#pending.shift();
    } catch (error) {
      this.#report(error);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#stopWatchingClock();
    clearTimeout(this.#retry);
  }

  async #run(): Promise<void> {
    const { store } = this.#deps;
    // Accepting a rollback replays the audit log onto records of any age.
    if (store.mirror.get(ROLLBACK_KEY) !== undefined) return void (this.#pending = [...STEPS]);
    const [pending, step] = [this.#pending, this.#pending[0]];
    if (step === undefined || store.mirror.revision === 0n || this.#isRunning || this.#isClosed) return;
    this.#isRunning = true;
    const resume = (): void => {
      this.#isRunning = false;
      void this.#run();
    };
    try {
      await this.#apply(step, [NOT_HELD]);
      pending.shift();
      this.#isFailing = false;
      resume();
    } catch (error) {
      this.#report(error);
      if (!this.#isClosed) this.#retry = setTimeout(resume, RETRY_MS).unref();
    }
  }

  /** Plans the step again after a conflict. Gives up if the store is held meanwhile, which makes every step due again. */
  async #apply(step: Step, guards: readonly TransactionPlan[]): Promise<void> {
    const { store, hasExternalCa } = this.#deps;
    await retryOnConflict(async () => {
      const plans = await step(store, hasExternalCa);
      for (let at = 0; at < plans.length; at += BATCH) {
        if (await store.commit(mergeTransactions(...guards, ...plans.slice(at, at + BATCH)))) continue;
        return (guards.length > 0 && store.mirror.get(ROLLBACK_KEY) !== undefined) || undefined;
      }
      return true;
    });
  }

  #report(error: unknown): void {
    if (!this.#isFailing && !this.#isClosed) this.#deps.onError(error);
    this.#isFailing = true;
  }
}
