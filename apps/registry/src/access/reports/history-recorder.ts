import { errorMessage } from '@xylem/base';
import type { AccessHistorySettings } from '../../config/access-history-settings.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { CurrentFacts } from './current-facts.ts';
import type { Observation } from './current-facts.ts';
import { CONFIRM_INTERVAL_MS, HistoryWriter } from './history-writer.ts';

/** Changes within this interval are stored in one batch. Each change keeps its own timestamp. */
const BATCH_MS = 500;
/**
 * Delay before a replica stores a freshly loaded snapshot. The other replicas should store their observations first,
 * because those have the exact time of each change.
 */
const LOADED_DELAY_MS = 3_000;
const RETRY_MS = 5_000;
/** Limit on unsaved observations. At the limit, a snapshot of the current facts replaces them, which leaves a gap. */
const MAX_PENDING = 20_000;

/** Decides when this replica's observations are stored. */
export class HistoryRecorder {
  readonly facts: CurrentFacts;
  readonly #store: RegistryStore;
  readonly #writer: HistoryWriter;
  readonly #onProblem: (detail: string) => void;
  #pending: Observation[] = [];
  #saving = Promise.resolve(true);
  #timer: NodeJS.Timeout | undefined;
  readonly #confirming: NodeJS.Timeout;
  #isFailing = false;
  #isClosed = false;

  /** @param onProblem Called on the first of consecutive write failures. Failed writes are retried. */
  constructor(store: RegistryStore, settings: AccessHistorySettings, onProblem: (detail: string) => void) {
    this.#store = store;
    this.#writer = new HistoryWriter(store, settings);
    this.#onProblem = onProblem;
    this.facts = new CurrentFacts(store.mirror, (observation) => this.#add(observation));
    this.#confirming = setInterval(() => this.#schedule(0), CONFIRM_INTERVAL_MS).unref();
  }

  /** When the history starts, as far as this replica knows. */
  get sinceMs(): number | undefined {
    return this.#writer.head?.sinceMs;
  }

  /** Stores everything that has been observed. Resolves with whether the history is now up to date. */
  save(): Promise<boolean> {
    this.#saving = this.#saving.then(() => this.#save());
    return this.#saving;
  }

  close(): void {
    this.#isClosed = true;
    this.facts.close();
    clearTimeout(this.#timer);
    clearInterval(this.#confirming);
  }

  #add(observation: Observation): void {
    const isFull =
      this.#pending.length >= MAX_PENDING ||
      (observation.isWhole && this.#pending.filter(({ isWhole }) => isWhole).length > 1);
    // Keep the first observation, because it marks the start of the history.
    if (isFull) this.#pending = [...this.#pending.slice(0, 1), this.facts.observeAll()];
    else this.#pending.push(observation);
    this.#schedule(observation.isWhole ? LOADED_DELAY_MS : BATCH_MS);
  }

  #schedule(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = setTimeout(() => void this.#saveOnTime(), delayMs).unref();
  }

  async #saveOnTime(): Promise<void> {
    const isSaved = await this.save();
    this.#timer = undefined;
    if (!isSaved || this.#pending.length > 0) this.#schedule(isSaved ? BATCH_MS : RETRY_MS);
  }

  async #save(): Promise<boolean> {
    // A replica whose watch is down may have missed changes, so it must not mark the history as up to date.
    const isBehind = this.facts.values === undefined || this.facts.isReading || this.#store.mirror.behindMs > 0;
    if (this.#isClosed || isBehind) return false;
    const batch = new Set(this.#pending);
    try {
      await this.#writer.append([...batch], Date.now());
      this.#pending = this.#pending.filter((each) => !batch.has(each));
      await this.#writer.compactIfDue();
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing && !this.#isClosed)
        this.#onProblem(`cannot store the access history: ${errorMessage(error)}`);
      this.#isFailing = true;
    }
    return !this.#isFailing;
  }
}
